"""Converts the output of ``perf script``.

Each sample has a header line. If call graphs were recorded, the sample's frames follow, leaf first.

::

    shop  4711/4712 [002] 81.250000:     250000 cpu-clock:u:
            55d0a1c3 cart::total+0x21 (/srv/shop)
            7f1c0a10 [unknown] (/usr/lib/libc.so.6)

Without a call graph, the sample's only frame is at the end of the header line. The program's name is the root of each
stack, as in FlameGraph's stackcollapse-perf.pl. The number before the event is the period: how many events the sample
stands for. ``perf report`` weights samples by their period. The weights matter when perf varies the period to reach a
target frequency, which is the default for hardware events. If all periods are equal, counting samples gives the same
shares.
"""

import io
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import starmap

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.kinds import Meaning
from ingest.profiles.formats.perf_events import CLOCK_EVENTS, counted_by, cpu_event_of
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks, add_timed_samples
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType

LABEL_EVENT = "event"

#: Matches program, thread or process/thread, CPU, time, period and event. perf prints at most 16 bytes of the program.
SAMPLE_LINE = re.compile(
    rb"[ \t]*(\S.{0,40}?)[ \t]+(-?[0-9]+(?:/[0-9]+)?)[ \t]+(?:\[[0-9]+\][ \t]+)?([0-9]+\.[0-9]+):[ \t]+"
    rb"(?:([0-9]{1,19})[ \t]+)?(\S+?):(?:[ \t]|$)"
)
#: Matches address, optional function and binary. To avoid quadratic backtracking, a lookahead first checks that the
#: line ends in a binary, and a function name may only end at a non-blank character.
_FRAME = re.compile(r"(?=.*\)\Z)[0-9a-f]+(?:[ \t]++(.*?[^ \t])(?:\+0x[0-9a-f]+)?)?[ \t]+\((.*)\)")
#: Matches the line that the ``srcline`` field adds below a frame.
_SOURCE_LINE = re.compile(r".+:[0-9]+|.+\[[0-9a-f]+\]|.+\+0x[0-9a-f]+")
_SHOWN_CHARS = 100
_MAX_SECONDS_DIGITS = 10
_SAMPLES, _EVENTS = SampleType("samples", "count"), SampleType("events", "count")
_UNKNOWN, _INLINED = "[unknown]", "inlined"
#: Capacity of the cache of parsed lines.
_CACHED_LINES = 1 << 17

#: Function and binary.
_Frame = tuple[str, str]


@dataclass(slots=True)
class _Sample:
    program: str
    thread: str
    seconds: str
    period: int  #: 1 if the output has no periods
    event: str
    rest: str  #: the remainder of the sample's line
    frames: list[_Frame] = field(default_factory=list)  #: leaf first


def convert_perf_script(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[ConvertedProfile]:
    """Return one profile per perf event. If there are several events, the event name is added as a label.

    Events other than CPU time get their own profile type, so that queries do not add their values to CPU time.
    ``hints`` apply to the CPU time profile or, if the file has only one event, to that event's profile.
    """
    trees: dict[str, StackTree] = {}
    frame_of: dict[str, Callable[[str, str], int]] = {}
    periods: dict[str, set[int]] = defaultdict(set)
    timed_samples: dict[str, dict[tuple[str, str], list[tuple[int, int]]]] = defaultdict(lambda: defaultdict(list))
    for sample in _samples(data):
        tree = trees.get(sample.event)
        if tree is None:
            tree = trees[sample.event] = StackTree((_SAMPLES, _EVENTS), limits)
            frame_of[sample.event] = cache(tree.frame)
        program = tree.frame(sample.program)
        if not sample.frames and (frame := _function_and_binary(sample.rest)):
            sample.frames.append(frame)
        frames = program, *starmap(frame_of[sample.event], reversed(sample.frames))
        node = tree.stack(frames) if tracks is None else tree.descend(ROOT, frames)
        tree.add(node, 1, sample.period)
        periods[counted_by(sample.event)].add(sample.period)
        if tracks is not None:
            timed_samples[sample.event][sample.program, sample.thread].append((_nanoseconds(sample.seconds), node))
    if tracks is not None:
        _add_tracks(tracks, trees, timed_samples)
    cpu_event = cpu_event_of(trees)
    profiles = []
    for event, tree in trees.items():
        counter = counted_by(event)
        follows_hints = counter == cpu_event or (bool(hints.kind) and len(trees) == 1)
        labels = ((LABEL_EVENT, event),) if len(trees) > 1 else ()
        measures = _measures(counter, hints if follows_hints else None, len(periods[counter]) > 1)
        # The plain count of CPU samples is always stored, so that its type does not depend on the periods.
        counted = hints.meaning_of_counts()
        lacks_count = follows_hints and all(meaning.sample_type != counted.sample_type for meaning, _ in measures)
        alternates = (_encode_pprof(tree, counted, 0, hints),) if lacks_count else ()
        for meaning, column in measures:
            named = ((LABEL_NAME, meaning.metric_name), *labels)
            notes = (_periods_note(meaning.sample_type),) if column else ()
            profiles.append(ConvertedProfile(named, _encode_pprof(tree, meaning, column, hints), {}, notes, alternates))
    return profiles


def _encode_pprof(tree: StackTree, meaning: Meaning, column: int, hints: ImportHints) -> bytes:
    values = tree.column(column, meaning.sample_type, meaning.factor)
    return values.pprof(meaning.period_type, meaning.period, hints.timestamp_ns())


def _measures(counter: str, hints: ImportHints | None, periods_differ: bool) -> list[tuple[Meaning, int]]:
    """Return the profile types of one perf event, each with the index of its value column.

    Column 0 contains the sample counts, and column 1 contains the sum of the samples' periods.
    """
    counted = hints.meaning_of_counts() if hints else replace(ImportHints().meaning_of_counts(), metric_name=counter)
    if not periods_differ:
        return [(counted, 0)]
    if hints and counter in CLOCK_EVENTS:
        return [(hints.meaning_of_times("cpu"), 1)]
    weighted = replace(
        ImportHints().meaning_of_counts(), metric_name=counted.metric_name, sample_type=SampleType(counter, "count")
    )
    if hints and not hints.sample_rate:
        return [(weighted, 1)]
    return [(weighted, 1), (counted, 0)]


def _periods_note(weighted: SampleType) -> str:
    return (
        f"The samples have different periods. The type {weighted.name} weights each sample by its period, as "
        "perf report does. A plain count of samples can rank functions differently."
    )


def _add_tracks(
    tracks: Tracks, trees: dict[str, StackTree], timed_samples: dict[str, dict[tuple[str, str], list[tuple[int, int]]]]
) -> None:
    """Add one track for each combination of event and thread.

    ``timed_samples`` contains lists of (time, node) pairs, keyed first by event and then by (program, thread).
    """
    for event, threads in timed_samples.items():
        tree, named = trees[event], f" · {event}" if len(trees) > 1 else ""
        add_timed_samples([
            (tracks.track(f"{program} {thread}{named}", tree, tree.named_child(ROOT, program)), samples)
            for (program, thread), samples in threads.items()
        ])  # fmt: skip


def _nanoseconds(seconds: str) -> int:
    whole, _, fraction = seconds.partition(".")
    if len(whole) > _MAX_SECONDS_DIGITS:
        raise malformed(f"the time {seconds[:_SHOWN_CHARS]} is out of range")
    return int(whole + fraction[:9].ljust(9, "0"))


def _samples(data: bytes) -> Iterator[_Sample]:
    sample: _Sample | None = None
    # Nearly all lines are frames that occurred before.
    known_frames: dict[bytes, _Frame] = {}
    for number, raw_line in enumerate(io.BytesIO(data), 1):
        if sample and (frame := known_frames.get(raw_line)):
            sample.frames.append(frame)
            continue
        line = raw_line.strip()
        if not line or line.startswith(b"#"):
            continue
        text = line.decode()
        # Try the sample pattern first. The sample line of a program named dd or cc1 would also match the frame pattern,
        # because the name looks like a hexadecimal address.
        if found := (b": " in line or b":\t" in line) and SAMPLE_LINE.match(line):
            if sample:
                yield sample
            program, thread, seconds, period, event = map(bytes.decode, found.groups(b"1"))
            sample = _Sample(program, thread, seconds, int(period), event, line[found.end() :].decode().strip())
        elif sample and (frame := _function_and_binary(text)):
            sample.frames.append(frame)
            if len(known_frames) < _CACHED_LINES:
                known_frames[raw_line] = frame
        elif not sample or not _SOURCE_LINE.fullmatch(text):
            raise malformed(f"line {number} is neither a sample nor a frame of perf script: {text[:_SHOWN_CHARS]!r}")
    if sample:
        yield sample


def _function_and_binary(text: str) -> _Frame | None:
    """Parse a frame, or return None if ``text`` is none. An unknown function is named after its binary, in brackets."""
    found = _FRAME.fullmatch(text)
    if found is None:
        return None
    name, binary = found[1] or _UNKNOWN, found[2]
    if binary in (_UNKNOWN, _INLINED):
        binary = ""
    if name == _UNKNOWN and binary:
        name = f"[{binary.rpartition('/')[2].strip('[]')}]"
    return name, binary
