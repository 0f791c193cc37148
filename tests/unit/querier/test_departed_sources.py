"""An ingester that leaves the ring during a query has uploaded its data, so its failure costs no completeness."""

from dataclasses import replace

import pytest

from ingest.querier.ports import ReadSet
from ingest.querier.read_sources import ReadSources


@pytest.mark.parametrize(("factor", "has_zones"), [(1, False), (3, False), (3, True)])
@pytest.mark.parametrize("is_departure_seen_first", [False, True])
@pytest.mark.parametrize(("failed", "is_complete"), [("a1", True), ("a0", False)])
def test_only_the_failure_of_a_member_counts(factor, has_zones, is_departure_seen_first, failed, is_complete):
    def read_set(*names):
        return ReadSet(names, (), {name: name[0] for name in names if has_zones}, factor)

    after = read_set("a0", "b0", "c0")
    reading = ReadSources(replace(read_set("a0", "a1", "b0", "c0"), newer=lambda: after))
    quorum = after.instances[: after.needed]
    reading.expect(["a1", *quorum])
    if is_departure_seen_first:
        assert reading.confirm_ring()
    reading.lose(failed, "has shut down")  # between its digests and its rows

    reading.expect(quorum)
    reading.confirm_ring()

    assert reading.report().complete is is_complete
