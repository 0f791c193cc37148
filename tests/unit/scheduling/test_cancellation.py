"""A cancelled query stops reading."""

import pytest

from ingest.query_executor.executor import execute_read
from ingest.query_executor.messages import ReadOp, ReadRequest
from ingest.scheduling.cancellation import CancellationCheck, check_wanted, reading_while
from ingest.scheduling.errors import QueryCancelledError
from ingest.storage.head.head import Head
from tests.support.querying.compacting_cluster import profile
from tests.support.storage.pushes import push

PARTS = 10


def test_cancelled_read_stops_between_two_parts() -> None:
    read: list[int] = []

    def parts():
        for number in range(PARTS):
            read.append(number)
            head = Head(str(number), "team", "a", 0)
            head.append(push(profile(1, 0), tenant="team"))
            yield head.snapshot()

    request = ReadRequest(ReadOp.LABEL_NAMES, "team", "[]", 0, 1)
    with pytest.raises(QueryCancelledError), reading_while(lambda: len(read) < 3):
        execute_read(request, parts())
    assert read == [0, 1, 2]


def test_read_without_a_watcher_continues() -> None:
    with reading_while(lambda: False):
        pass
    check_wanted()


def test_watcher_polls_periodically_and_stops_after_cancellation() -> None:
    results = [True, False, True]
    times = iter([0.0, 0.9, 1.0, 1.9, 2.0, 9.0])
    is_wanted = CancellationCheck(lambda: results.pop(0), 1.0, lambda: next(times))
    assert [is_wanted() for _ in range(5)] == [True, True, True, False, False]
    assert results == [True]
