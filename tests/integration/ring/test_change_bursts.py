"""A thousand instances start at once. Every reader is notified of every change, but must not reload the large ring each
time.
"""

import time

import pytest

from ring.redis_store import LoadedRing
from tests.support.ring.members import Cluster
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

#: The time to read a large ring, and the multiple of that time for which a reader then pauses.
READ_SECONDS, PAUSES = 0.05, 4


def test_changes_are_coalesced_while_a_reader_pauses_and_the_last_change_is_seen(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    (member,) = cluster.active("i-0")
    reader = cluster.reader()
    reader.wait_until_ready(HANG_SECONDS)
    load, reads = reader.store.load, list[float]()

    def slow_load() -> LoadedRing:
        reads.append(time.monotonic())
        time.sleep(READ_SECONDS)  # a large ring
        return load()

    monkeypatch.setattr(reader.store, "load", slow_load)
    for number in range(200):
        member.store.set_read_only("i-0", number % 2 == 0, "storm")
        time.sleep(0.005)  # spread over a second, like starting instances
    last = member.store.load().view.revision
    wait_for(lambda: reader.revision == last, "the last change is seen")
    monkeypatch.undo()
    elapsed = time.monotonic() - reads[0]
    assert len(reads) <= elapsed / (READ_SECONDS * (1 + PAUSES)) + 2
