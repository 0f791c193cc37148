"""Output of ``perf script`` with stacks: a line for each sample, and its frames below it, from the leaf.

::

    shop  4711/4712 [002] 81.250000:     250000 cpu-clock:u:
            55d0a1c3 cart::total+0x21 (/srv/shop)
            7f1c0a10 [unknown] (/usr/lib/libc.so.6)

Each sample counts once and stands below the name of its program, as FlameGraph's stackcollapse-perf.pl has it.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

from ingest.profiles.formats.converted import Converted
from ingest.profiles.formats.folded import lines_of
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.perf_events import counted_by, cpu_event_of
from ingest.profiles.formats.refused import malformed
from ingest.profiles.formats.stack_tree import ROOT, StackTree
from ingest.profiles.formats.tracks import Tracks, add_moments
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType

LABEL_EVENT = "event"

#: Program, thread or process/thread, processor, time, period, event. perf prints at most 16 bytes of the program.
SAMPLE_LINE = re.compile(
    rb"[ \t]*(\S.{0,40}?)[ \t]+(-?[0-9]+(?:/[0-9]+)?)[ \t]+(?:\[[0-9]+\][ \t]+)?([0-9]+\.[0-9]+):[ \t]+"
    rb"(?:[0-9]+[ \t]+)?(\S+?):(?:[ \t]|$)"
)
#: Address, function if any, and binary. Looks first whether a line ends in a binary, and for the end of a function only
#: where no blank is: otherwise the time would grow with the square of the line.
_FRAME = re.compile(r"(?=.*\)\Z)[0-9a-f]+(?:[ \t]++(.*?[^ \t])(?:\+0x[0-9a-f]+)?)?[ \t]+\((.*)\)")
#: What the field ``srcline`` adds below a frame.
_SOURCE_LINE = re.compile(r".+:[0-9]+|.+\[[0-9a-f]+\]|.+\+0x[0-9a-f]+")
_SHOWN_CHARS = 100
_MAX_SECONDS_DIGITS = 10
_SAMPLES = SampleType("samples", "count")
_UNKNOWN, _INLINED = "[unknown]", "inlined"


def convert_perf_script(
    data: bytes, hints: ImportHints, limits: Limits, tracks: Tracks | None = None
) -> list[Converted]:
    """Return the profile of samples; one for each event, with its name as a label, when there are several.

    Events that are no processor time have a type of their own, so that nobody adds them to it. What ``hints`` say is
    about processor time, or about the only event.
    """
    trees: dict[str, StackTree] = {}
    moments: dict[str, dict[tuple[str, str], list[tuple[int, int]]]] = defaultdict(lambda: defaultdict(list))
    for (program, thread, seconds, event), leaf_first in _samples(data):
        tree = trees.get(event)
        if tree is None:
            tree = trees[event] = StackTree((_SAMPLES,), limits)
        node = tree.named_child(ROOT, program)
        for text in reversed(leaf_first):
            node = tree.child(node, tree.frame(*_place(text)))
        tree.add(node, 1)
        if tracks is not None:
            moments[event][program, thread].append((_nanoseconds(seconds), node))
    if tracks is not None:
        _add_tracks(tracks, trees, moments)
    cpu_event = cpu_event_of(trees)
    is_said = bool(hints.kind) and len(trees) == 1
    return [
        _converted(event, tree, hints, is_said or counted_by(event) == cpu_event, len(trees) > 1)
        for event, tree in trees.items()
    ]


def _add_tracks(
    tracks: Tracks, trees: dict[str, StackTree], moments: dict[str, dict[tuple[str, str], list[tuple[int, int]]]]
) -> None:
    """Add a track for each event and thread, given time and node of their samples by event, program and thread."""
    for event, threads in moments.items():
        tree, named = trees[event], f" · {event}" if len(trees) > 1 else ""
        add_moments([
            (tracks.track(f"{program} {thread}{named}", tree, tree.named_child(ROOT, program)), samples)
            for (program, thread), samples in threads.items()
        ])  # fmt: skip


def _nanoseconds(seconds: str) -> int:
    whole, _, fraction = seconds.partition(".")
    if len(whole) > _MAX_SECONDS_DIGITS:
        raise malformed(f"the time {seconds[:_SHOWN_CHARS]} is out of range")
    return int(whole + fraction[:9].ljust(9, "0"))


def _converted(event: str, tree: StackTree, hints: ImportHints, is_meant: bool, has_others: bool) -> Converted:
    """Return the profile of one event; ``is_meant`` by what the hints say."""
    meaning = hints.counted() if is_meant else ImportHints().counted()
    name = meaning.metric_name if is_meant else counted_by(event)
    tree.stand_for(meaning.sample_type, meaning.factor)
    labels = ((LABEL_NAME, name), *([(LABEL_EVENT, event)] if has_others else []))
    return Converted(labels, tree.pprof(meaning.period_type, meaning.period, hints.moment_ns()))


def _samples(data: bytes) -> Iterator[tuple[list[str], list[str]]]:
    """Yield program, thread, time and event of each sample, and the lines of its frames."""
    head: list[str] = []
    frames: list[str] = []
    for number, line in lines_of(data):
        if line.startswith(b"#"):
            continue
        text = line.decode()
        if _FRAME.fullmatch(text) and head:
            frames.append(text)
        elif found := SAMPLE_LINE.match(line):
            if head:
                yield head, frames
            head, frames = [part.decode() for part in found.groups()], []
        elif not head or not _SOURCE_LINE.fullmatch(text):
            raise malformed(f"line {number} is neither a sample nor a frame of perf script: {text[:_SHOWN_CHARS]!r}")
    if head:
        yield head, frames


def _place(text: str) -> tuple[str, str]:
    """Return function and binary of a frame; of a function without a name the binary's in brackets."""
    found = _FRAME.fullmatch(text)
    name, binary = (found[1] or _UNKNOWN, found[2]) if found else (text, "")
    if binary in (_UNKNOWN, _INLINED):
        binary = ""
    if name == _UNKNOWN and binary:
        name = f"[{binary.rpartition('/')[2].strip('[]')}]"
    return name, binary
