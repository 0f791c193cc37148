"""The parts of a query are read one at a time."""

from collections.abc import Iterator

import pytest

from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import PartSelection, ReadOp, ReadRequest
from ingest.storage.head.head import Head
from ingest.storage.head.view import HeadView
from tests.support.storage.pushes import Group, push, samples

PARTS = 5


class Counted:
    """A part that notes when its rows are read."""

    def __init__(self, view: HeadView, read: list[str]) -> None:
        self._view = view
        self._read = read

    def __getattr__(self, name: str) -> object:
        if name in ("rows", "digests"):
            self._read.append(self._view.part_id)
        return getattr(self._view, name)


@pytest.mark.parametrize("op", [ReadOp.DIGESTS, ReadOp.IDENTITIES, ReadOp.MERGE, ReadOp.POINTS, ReadOp.HELD])
def test_each_part_is_read_before_the_next_is_opened(op: ReadOp) -> None:
    heads = [Head(f"part-{number}", "team-a", "a", 0) for number in range(PARTS)]
    for number, head in enumerate(heads):
        head.append(push(Group(samples(main=1), number=number, time_ns=number), tenant="team-a"))
    whole = heads[0].snapshot().series.fingerprints().tobytes()
    read: list[str] = []

    def opened() -> Iterator[Counted]:
        for number, head in enumerate(heads):
            assert len(read) == number
            yield Counted(head.snapshot(), read)

    parts = [PartSelection(head.part_id, whole=whole) for head in heads]
    reply = execute_read(ReadRequest(op, "team-a", "[]", 0, 100, parts=parts, step_ns=100), opened())
    assert read == [head.part_id for head in heads]
    assert not reply.damaged
