"""Converts pyinstrument sessions (``-r pyisession``, formerly ``-r session``), which list stacks with durations.

A frame is ``function NUL file NUL line``, followed by attributes that each start with byte 1. The attribute ``l`` is
the executing line. The time between two samples is attributed to the stack of the earlier sample.
"""

from functools import cache, partial

import msgspec

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits
from phlareweb.common.time_units import NS_PER_SECOND

_LINE = "l"
_MAX_SECONDS = 9e9
#: The pseudo file name of the root frame, which represents the thread.
_THREAD_FILE = "<thread>"


class _Session(msgspec.Struct):
    start_time: float
    duration: float
    frame_records: list[tuple[list[str], float]]
    min_interval: float = 0.0


def convert_pyinstrument(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a session to a wall-time profile."""
    session = decode_json(data, _Session)
    meaning = hints.meaning_of_times("wall", _ns(session.min_interval))
    tree = StackTree((meaning.sample_type,), limits)
    frame_of = cache(partial(_frame, tree))
    for stack, seconds in session.frame_records:
        tree.add(tree.stack(map(frame_of, stack)), _ns(seconds) * meaning.factor)
    time_ns = hints.timestamp_ns(_ns(session.start_time))
    pprof = tree.pprof(meaning.period_type, meaning.period, time_ns, _ns(session.duration))
    return [ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof)]


def _frame(tree: StackTree, identifier: str) -> int:
    whole, *attributes = identifier.split("\x01")
    name, _, location = whole.partition("\x00")
    filename, _, first_line = location.partition("\x00")
    ran = next((attribute[1:] for attribute in attributes if attribute.startswith(_LINE)), first_line)
    if filename == _THREAD_FILE:
        return tree.frame(name)
    return tree.frame(name, filename, _line(ran), _line(first_line))


def _line(text: str) -> int:
    return int(text) if text.isascii() and text.isdigit() and len(text) < 10 else 0


def _ns(seconds: float) -> int:
    if not 0 <= seconds < _MAX_SECONDS:
        raise malformed(f"the session has the time {seconds}, which is out of range")
    return round(seconds * NS_PER_SECOND)
