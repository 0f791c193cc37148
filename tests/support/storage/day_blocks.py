"""Builds a block with a day of profiles, for the tests of roll-ups."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from ingest.profiles.stacks.columns import Labels
from ingest.storage.block.reader import Block
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.profiles.stack_model import Location, plain
from tests.support.storage.merging import block_of, ulids
from tests.support.storage.pushes import Group, Sample

RETAINED = ("region", "version")
CPU_TYPE = "cpu:cpu:nanoseconds:cpu:nanoseconds"


def group(number: int) -> Group:
    """Return a profile with recursion, inlined calls and stacks that other profiles have as well."""
    inlined = Location((("leaf", "a.go", 1), ("f1", "a.go", 2)))
    found = [
        Sample(plain("main", f"f{number % 3}", "f1", f"f{number % 3}"), (number + 1, 10)),
        Sample((*plain("main", "f1"), inlined), (2, 0)),
        Sample(plain("main"), (0, 7)),
    ]
    labels: Labels = (
        ("__name__", "cpu"), ("pod", str(number % 4)), ("service_name", f"service-{number % 2}"),
        ("version", str(number % 5 // 2)),
    )  # fmt: skip
    return Group(tuple(found), number, number * NS_PER_HOUR // 8 + 3, labels)


def day_block(numbers: Iterable[int], folder: Path) -> Block:
    new_ulid = ulids()
    [meta] = compact([block_of(map(group, numbers), folder, new_ulid())], NS_PER_DAY, folder, new_ulid)
    return Block.open(folder / meta.ulid)
