"""Besides its stacks, a merge reports each function's value per time step and per instance."""

from collections import Counter
from pathlib import Path

import msgspec
import pytest

from ingest.profiles.record.record import decode_stack_profile
from ingest.profiles.stacks.columns import Labels
from ingest.query_executor.executor import MAX_INSTANCES, execute_read
from ingest.query_executor.messages import (
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    decode_reply,
    encode_reply,
    i64_column,
    u64_bytes,
)
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from ingest.storage.parts.part import Part
from tests.support.storage.pushes import Group, push, read_names, samples

IDENTITY = BlockIdentity("01J0000000000000000000BLOK", "team-a", "ingester-1", 5)
STEP_NS = 100


def _labels(pod: str, route: str) -> Labels:
    return (("__name__", "process_cpu"), ("pod", pod), ("route", route), ("service_name", "checkout"))


@pytest.fixture(params=["head", "block"])
def part(request: pytest.FixtureRequest, tmp_path: Path) -> Part:
    head = Head(IDENTITY.ulid, "team-a", "ingester-1", 5)
    head.append(push(Group(samples(other__work=9), 9, 5000, _labels("c", "/"))))
    for number, (time_ns, pod, route) in enumerate([(1000, "a", "/"), (1099, "a", "/x"), (1100, "b", "/")]):
        stacks = samples(main__work__main=number + 1, main__rest=10)
        head.append(push(Group(stacks, number, time_ns, _labels(pod, route)), junk=f"junk-{number}"))
    if request.param == "head":
        return head.snapshot()
    write_block(head.snapshot().content(), IDENTITY, tmp_path)
    return Block.open(tmp_path / IDENTITY.ulid)


def _read(part: Part, functions: bool) -> ReadReply:
    matchers = '[["__type__","=","samples"]]'
    whole = PartSelection(part.part_id, u64_bytes(part.series.fingerprints()))
    request = ReadRequest(
        ReadOp.MERGE, "team-a", matchers, 1000, 1200, [whole], step_ns=STEP_NS, origin_ns=1000, labels=["pod"],
        functions=functions,
    )  # fmt: skip
    return decode_reply(encode_reply(execute_read(request, [part])))


def test_every_value_is_in_a_step_and_in_an_instance_and_recursion_counts_once(part: Part) -> None:
    [sums] = _read(part, functions=True).functions
    names = [*sums.names, "all"]
    columns = (i64_column(column).tolist() for column in (sums.cell, sums.function, sums.total))
    by_step: dict[int, dict[str, int]] = {}
    instances: list[tuple[int, Counter[str]]] = []
    for cell, function, total in zip(*columns, strict=True):
        by_step.setdefault(cell, {})[names[function]] = total
    assert by_step.pop(0) == {"main": 23, "work": 3, "rest": 20, "all": 23}
    assert by_step.pop(1) == {"main": 13, "work": 3, "rest": 10, "all": 13}
    instances = [(cell, Counter(found)) for cell, found in by_step.items()]
    assert all(-MAX_INSTANCES <= cell < 0 for cell, _ in instances)
    assert sorted(found["all"] for _, found in instances) == [13, 23]


def test_the_stacks_are_those_of_any_merge(part: Part) -> None:
    plain, reported = _read(part, functions=False), _read(part, functions=True)
    assert read_names(decode_stack_profile(reported.profile)) == read_names(decode_stack_profile(plain.profile))
    assert (plain.functions, msgspec.structs.replace(reported, functions=[], profile=b"").rows) == ([], plain.rows)
