"""Converts files of collapsed stacks, as written by the FlameGraph scripts and compatible profilers."""

import re

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.folded import counted_lines
from ingest.profiles.formats.frame_layouts import as_written, layout_of
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.formats.thread_stacks import ThreadStacks
from ingest.profiles.labels.labels import LABEL_NAME
from ingest.profiles.limits import Limits

_COMMENT = b"#"
#: The thread frame that Python's sampling profiler puts at the start of each stack.
_THREAD = re.compile(rb"^tid:[0-9]{1,20}(?=[; \t]|$)", re.MULTILINE)
#: The process frame that ``py-spy --subprocesses`` puts at the start of a stack. Its command line is not escaped.
_PROCESS = re.compile(rb'(?:^|(?<=;))process [0-9]+:".*?(?:"(?=;| [0-9]+\r?$)|\Z)', re.MULTILINE | re.DOTALL)
_WITHOUT_SEPARATORS = bytes.maketrans(b"\r\n;", b"  ,")
#: Matches a stack that still ends in a count after one count was removed.
_COUNTED = re.compile(rb"[^;]*;.*[ \t][0-9]+", re.DOTALL)


def convert_collapsed(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert lines that consist of a stack and a sample count to one profile."""
    if data.startswith(b"process "):
        data = _PROCESS.sub(_as_one_frame, data)
    meaning = hints.meaning_of_counts()
    tree = StackTree((meaning.sample_type,), limits)
    stacks = ThreadStacks(tree, _THREAD, data, as_written)
    for number, stack, count in counted_lines(data, _COMMENT):
        if count is None:
            raise malformed(f"line {number} has no count")
        tree.add(stacks.node(stack), count * meaning.factor)
    if stacks and all(_COUNTED.fullmatch(stack) for stack in stacks):
        raise malformed(
            "every stack ends in two counts, as in the output of difffolded.pl; upload the two original "
            "files separately"
        )
    # The frame layout (where file and line are) can only be detected from all names together.
    tree.read_names(layout_of)
    pprof = tree.pprof(meaning.period_type, meaning.period, hints.timestamp_ns())
    return [ConvertedProfile(((LABEL_NAME, meaning.metric_name),), pprof)]


def _as_one_frame(process: re.Match[bytes]) -> bytes:
    """Remove line breaks and semicolons from a quoted process frame. A frame without a closing quote is returned
    unchanged.
    """
    return process[0].translate(_WITHOUT_SEPARATORS) if process[0].endswith(b'"') else process[0]
