"""Converts austin files: collapsed stacks of ``file:name:line`` frames, prefixed with the process and thread.

Times are in microseconds. Header comments give the mode: wall time, CPU time, memory in bytes, or full. Full mode has
three numbers per line: time, an idle flag and the memory delta.
"""

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.folded import lines_of
from ingest.profiles.formats.frame_layouts import of_python
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.kinds import Meaning
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.thread_stacks import ThreadStacks
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_US

_MAX_DIGITS = 19
_SHOWN_CHARS = 100

_COMMENT = re.compile(rb"^#([^:\n]*):([^\n]*)", re.MULTILINE)
_THREAD = re.compile(rb"^P[0-9]{1,19}(?:;T[0-9a-fx:]{1,40})?(?=[; ]|$)", re.MULTILINE)
_NUMBERS = re.compile(rb"-?[0-9]{1,19}(?:,-?[0-9]{1,19}){0,2}")

#: Austin's modes. The default is wall time.
_MODES = _WALL, _CPU, _MEMORY, _FULL = "wall", "cpu", "memory", "full"


def convert_austin(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert an austin file to one profile, or in full mode to three: wall time, CPU time and allocated memory."""
    comments = {name.strip(): value.strip() for name, value in _COMMENT.findall(data)}
    mode = comments.get(b"mode", _WALL.encode()).decode("utf-8", "replace")
    if mode not in _MODES:
        raise malformed(f"austin's mode {mode[:_SHOWN_CHARS]!r} is not known")
    interval_ns = _microseconds_ns(comments.get(b"interval", b""))
    duration_ns = _microseconds_ns(comments.get(b"duration", b""))
    wanted = (_WALL, _CPU, _MEMORY) if mode == _FULL else (mode,)
    meanings = {
        _WALL: hints.meaning_of_times("wall", interval_ns),
        _CPU: hints.meaning_of_times("cpu", interval_ns),
        _MEMORY: ImportHints().meaning_of_counts("alloc_space"),
    }
    trees = {measure: StackTree((meanings[measure].sample_type,), limits) for measure in wanted}
    stacks = {measure: ThreadStacks(tree, _THREAD, data, of_python) for measure, tree in trees.items()}
    dropped = Counter[str]()
    for stack, numbers in _lines(data):
        for measure, value in _values(numbers, mode):
            if value > 0:
                trees[measure].add(stacks[measure].node(stack), value)
            elif measure == _MEMORY:
                dropped["freed_bytes"] -= value
            elif value:
                dropped["negative_times"] += 1
    first, *others = (_build_profile(meanings[measure], tree, hints, duration_ns) for measure, tree in trees.items())
    return [replace(first, dropped=dict(+dropped)), *others]


def _values(numbers: list[int], mode: str) -> Iterator[tuple[str, int]]:
    """Yield the (mode, value) pairs of one line. Freed memory is negative, and the caller skips it."""
    if len(numbers) != (3 if mode == _FULL else 1):
        raise malformed(f"a stack ends in {len(numbers)} numbers, which does not match austin's mode {mode}")
    if mode != _FULL:
        yield mode, numbers[0] * (1 if mode == _MEMORY else NS_PER_US)
        return
    time_us, idle, memory_bytes = numbers
    yield _WALL, time_us * NS_PER_US
    if not idle:
        yield _CPU, time_us * NS_PER_US
    yield _MEMORY, memory_bytes


def _lines(data: bytes) -> Iterator[tuple[bytes, list[int]]]:
    """Yield the unparsed stack of each line, and the numbers at the end of the line."""
    for number, line in lines_of(data):
        if line.startswith(b"#"):
            continue
        *begin, numbers = line.rsplit(None, 1)
        if not begin or not _NUMBERS.fullmatch(numbers):
            shown = numbers[:_SHOWN_CHARS].decode("utf-8", "replace")
            raise malformed(f"line {number} ends in {shown!r}, which is not a count")
        yield begin[0], [int(number) for number in numbers.split(b",")]


def _build_profile(meaning: Meaning, tree: StackTree, hints: ImportHints, duration_ns: int) -> ConvertedProfile:
    pprof = tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns(), duration_ns)
    return ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof)


def _microseconds_ns(text: bytes) -> int:
    readable = text.isdigit() and len(text) < _MAX_DIGITS - len(str(NS_PER_US))
    return int(text) * NS_PER_US if readable else 0
