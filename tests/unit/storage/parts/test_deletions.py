"""After a deletion, heads and blocks return the same results as if the deleted profiles had never been pushed."""

from dataclasses import replace
from itertools import takewhile
from pathlib import Path

import msgspec
import pytest

from ingest.profiles.labels.selector import Matcher, matchers_to_json
from ingest.profiles.record.record import decode_stack_profile
from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import (
    PartSelection,
    ReadOp,
    ReadReply,
    ReadRequest,
    decode_request,
    encode_request,
    u64_bytes,
)
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from ingest.storage.parts.deletions import Deletion
from ingest.storage.parts.part import Part
from tests.support.storage.pushes import ALWAYS, Group, push, read_names, samples

PART = "01J0000000000000000000PART"
SECRET = matchers_to_json([Matcher("service_name", "=", "leaky"), Matcher("pod", "=~", "[01]")])
DELETIONS = [
    Deletion(SECRET, 10, 20),
    Deletion(matchers_to_json([Matcher("__type__", "=", "cpu"), Matcher("pod", "=", "3")]), 0, 1000),
]


def group(number: int) -> Group:
    service = "leaky" if number % 2 else "sound"
    labels = (("__name__", "process_cpu"), ("pod", str(number % 4)), ("service_name", service), ("only", str(number)))
    return Group(samples(**{f"main__f{number}": (1, 10)}), number, number, tuple(sorted(labels)))


def is_deleted(row: Group, sample_type: str) -> bool:
    pod = row.number % 4
    return (row.number % 2 == 1 and pod in (0, 1) and 10 <= row.time_ns < 20) or (sample_type == "cpu" and pod == 3)


def head(with_deleted: bool) -> Head:
    """Return a head of thirty profiles. Without ``with_deleted``, deleted data has zero values and so no rows."""
    made = Head(PART, "team-a", "ingester-1", 0)
    for row in map(group, range(30)):
        keeps = [with_deleted or not is_deleted(row, one.name) for one in row.sample_types]
        [sample] = row.samples
        values = tuple(value * keep for value, keep in zip(sample.values, keeps, strict=True))
        made.append(push(replace(row, samples=(replace(sample, values=values),))))
    return made


@pytest.fixture(params=["head", "block"])
def parts(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Part, Part]:
    """The same part with the deleted profiles, and without them."""
    heads = head(with_deleted=True), head(with_deleted=False)
    if request.param == "head":
        return heads[0].snapshot(), heads[1].snapshot()
    for name, one in zip(("with", "without"), heads, strict=True):
        write_block(one.snapshot().content(), BlockIdentity(PART, "team-a", "ingester-1", 0), tmp_path / name)
    return Block.open(tmp_path / "with" / PART), Block.open(tmp_path / "without" / PART)


def read(part: Part, op: ReadOp, deleted: list[Deletion], **more: object) -> ReadReply:
    whole = [PartSelection(PART, u64_bytes(part.series.fingerprints()))]
    request = ReadRequest(op, "team-a", "[]", *ALWAYS, parts=whole, step_ns=7, deleted=deleted)
    return execute_read(msgspec.structs.replace(request, **more), [part])


@pytest.mark.parametrize(
    ("op", "more"),
    [
        (ReadOp.DIGESTS, {}),
        (ReadOp.IDENTITIES, {}),
        (ReadOp.POINTS, {"labels": ["service_name"]}),
        (ReadOp.VALUES, {}),
        (ReadOp.PROJECT, {}),
        (ReadOp.LABEL_NAMES, {}),
        (ReadOp.LABEL_VALUES, {"labels": ["only"]}),
        (ReadOp.LABEL_VALUES, {"labels": ["__profile_type__"]}),
    ],
)
def test_result_equals_that_of_a_part_without_the_deleted_profiles(
    parts: tuple[Part, Part], op: ReadOp, more: dict[str, object]
) -> None:
    wanted = read(parts[1], op, [], **more)
    assert read(parts[0], op, DELETIONS, **more) == wanted


def test_deleted_stacks_are_not_in_a_flame_graph(parts: tuple[Part, Part]) -> None:
    found = [read(part, ReadOp.MERGE, deleted) for part, deleted in zip(parts, (DELETIONS, []), strict=True)]
    sums = [read_names(decode_stack_profile(reply.profile)) for reply in found]
    assert sums[0] == sums[1]
    assert found[0].rows == found[1].rows < read(parts[0], ReadOp.MERGE, []).rows


def test_requests_pass_between_processes_that_know_deletions_and_earlier_ones() -> None:
    fields = takewhile(lambda field: field.name != "deleted", msgspec.structs.fields(ReadRequest))
    earlier = msgspec.defstruct("EarlierRequest", [(field.name, field.type) for field in fields], array_like=True)
    request = ReadRequest(ReadOp.MERGE, "team-a", "[]", *ALWAYS, step_ns=7, deleted=DELETIONS)
    received = msgspec.msgpack.decode(encode_request(request), type=earlier)
    assert decode_request(msgspec.msgpack.encode(received)) == msgspec.structs.replace(request, deleted=[])
