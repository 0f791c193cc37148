"""Builds blocks for compaction, and reads blocks into plain dictionaries."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from ingest.profiles.stacks.columns import Labels
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.profiles.stack_model import Location, node_path
from tests.support.storage.pushes import Group, push


@dataclass(frozen=True)
class StoredRow:
    """The complete contents of one row."""

    fingerprint: int
    time_ns: int
    duration_ns: int
    period: int
    total: int
    #: value by stack, span and trace
    samples: tuple[tuple[tuple[tuple[Location, ...], int, tuple[int, ...]], int], ...]


def ulids(start: int = 1) -> Callable[[], str]:
    """Return a function that generates successive ULIDs."""
    numbers = count(start)
    return lambda: f"01K{next(numbers):023d}"


def block_of(groups: Iterable[Group], folder: Path, ulid: str, owner: str = "ingester-1", late: bool = False) -> Block:
    """Write a level-1 block of these groups and open it."""
    head = Head(ulid, "team-a", owner, 5)
    for group in groups:
        head.append(push(group, junk=f"junk-{ulid}"))
    write_block(head.snapshot().content(), BlockIdentity(ulid, "team-a", owner, 5, out_of_order=late), folder)
    return Block.open(folder / ulid)


def all_rows(block: Block) -> dict[tuple[Labels, int, int], StoredRow]:
    """Return every row of a block by its series and identity."""
    content = block.content()
    paths = [node_path(content.symbols, node) for node in range(content.symbols.node_count)]
    found = {}
    for row, series in enumerate(content.row_series.tolist()):
        sums: dict[tuple[tuple[Location, ...], int, tuple[int, ...]], int] = {}
        for at in range(int(content.sample_offsets[row]), int(content.sample_offsets[row + 1])):
            span = int(content.sample_span[at]) if len(content.sample_span) else 0
            trace = tuple(content.sample_trace[at].tolist()) if len(content.sample_trace) else (0, 0)
            key = paths[content.sample_node[at]], span, trace
            sums[key] = sums.get(key, 0) + int(content.sample_value[at])
        identity = content.series[series], int(content.id_hi[row]), int(content.id_lo[row])
        assert identity not in found, "one profile is in a block twice"
        found[identity] = StoredRow(
            int(content.fingerprints[series]), int(content.time_ns[row]), int(content.duration_ns[row]),
            int(content.period[row]), int(content.total[row]), tuple(sorted(sums.items(), key=repr)),
        )  # fmt: skip
    return found
