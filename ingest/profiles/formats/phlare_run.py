"""Converts a file of ``phlare run --save`` to profiles of its CPU time and its duration. Its source text is ignored."""

from collections.abc import Container
from dataclasses import replace
from itertools import pairwise
from typing import Annotated, Final, Literal

import msgspec
import numpy as np

from ingest.profiles.formats.converted import ConvertedProfile
from ingest.profiles.formats.errors import malformed
from ingest.profiles.formats.hints import ImportHints
from ingest.profiles.formats.json_file import decode_json
from ingest.profiles.formats.kinds import time_meaning_of
from ingest.profiles.formats.stack_tree import StackTree
from ingest.profiles.labels.labels import LABEL_NAME, LABEL_SERVICE_NAME
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.message import MappingColumns, PprofMessage, StringTable, encode_message
from ingest.profiles.stacks.site_nodes import APPLICATION_MAPPING
from phlareweb.common.profiles.call_sites import INSTALLED_PACKAGE

#: The value of the field ``format``.
FORMAT_NAME: Final = "phlareweb run"

type _Count = Annotated[int, msgspec.Meta(ge=0, le=1 << 62)]


class _Run(msgspec.Struct):
    version: Literal[1]
    service: str
    start_ns: _Count
    duration_ns: _Count
    frames: list[tuple[str, str, int]]
    #: The indexes of the frames, leaf first; the duration, the CPU time and the waiting time.
    stacks: list[tuple[list[_Count], int, int, int]]
    saved_ns: _Count = 0
    packages: frozenset[str] = frozenset()
    labels: dict[str, str] = {}
    is_spooled: bool = False


def convert_phlare_run(data: bytes, hints: ImportHints, limits: Limits) -> list[ConvertedProfile]:
    """Convert a saved run. Its profiles have the labels of its first process."""
    run = decode_json(data, _Run)
    cpu, wall = time_meaning_of(".cpu", 0), time_meaning_of(".wall", 0)
    tree = StackTree((cpu.sample_type, wall.sample_type), limits)
    frames = [tree.frame(*frame) for frame in run.frames]
    for stack, duration_ns, cpu_ns, _ in run.stacks:
        if max(stack, default=-1) >= len(frames):
            raise malformed(f"a stack has the frame {max(stack)}, but the file has {len(frames)} frames")
        tree.add(tree.stack(map(frames.__getitem__, reversed(stack))), cpu_ns, duration_ns)
    labels = {name: value for name, value in run.labels.items() if not name.startswith("__")}
    labels[LABEL_SERVICE_NAME] = run.service
    profiles = []
    for index, meaning in enumerate((cpu, wall)):
        if column := tree.column(index, meaning.sample_type, 1):
            message = column.message(meaning.period_type, 0, hints.timestamp_ns(run.start_ns), run.duration_ns)
            profiles.append(
                ConvertedProfile(
                    ((LABEL_NAME, meaning.metric_name), *labels.items()),
                    encode_message(_with_application(message, run.packages)),
                    uploaded_range_ns=(run.start_ns, max(run.saved_ns, run.start_ns + run.duration_ns)),
                    is_spooled=run.is_spooled,
                )
            )
    return profiles


def _with_application(message: PprofMessage, packages: Container[str]) -> PprofMessage:
    """Move the locations of the application's installed packages to a second mapping, as the profiler does."""
    offsets, data = message.strings.offsets.tolist(), message.strings.data.tobytes()
    texts = [data[start:end].decode() for start, end in pairwise(offsets)]
    is_own = np.array([bool((found := INSTALLED_PACKAGE.match(text)) and found[1] in packages) for text in texts])
    is_marked = is_own[message.functions.filename[message.locations.line_function]]  # each location has one line
    if not is_marked.any():
        return message
    no_addresses = np.zeros(2, np.uint64)
    return replace(
        message,
        strings=StringTable.of([*texts, APPLICATION_MAPPING]),
        locations=replace(message.locations, mapping=message.locations.mapping + is_marked.astype(np.uint32)),
        mappings=MappingColumns(
            start=no_addresses,
            limit=no_addresses,
            offset=no_addresses,
            filename=np.array([0, len(texts)], np.uint32),
            build_id=np.zeros(2, np.uint32),
            flags=np.repeat(message.mappings.flags, 2),
        ),
    )
