"""The demo follows the clock, and its home page has a per-request regression and a stall whenever it is run."""

from __future__ import annotations

import re
from urllib.parse import parse_qs, urlsplit

import pytest

from ingest.attention.releases import judge_releases
from ingest.attention.stalls import StallCheck
from ingest.demo.schedule import DAY_SECONDS, STREAMS
from ingest.profiles.calls import CPU_TIME
from ingest.profiles.limits import Limits
from ingest.releases.calls.counts import CallCounts
from ingest.releases.comparer import PerCallComparer
from ingest.releases.detection import Releases
from tests.support.promql.scripts import LoadedSeries
from tests.support.reading.demo_sources import demo_hour
from tests.support.reading.memory_sources import HOUR_MS, NOW_MS, TENANT

TRACKING = [one for one in STREAMS if one.version_prefix]
#: The line that loads the parcels of one row, by route.
LAZY_LOADS = {"/orders": "app.py:63", "/depots": "app.py:74"}


@pytest.mark.slow
@pytest.mark.parametrize("minute", range(0, DAY_SECONDS // 60, 9))
def test_the_route_its_queries_and_the_blocking_call_are_named(minute: int) -> None:
    now_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier = demo_hour(now_ms, TRACKING).querier()
    comparer = PerCallComparer(querier, CallCounts(querier, lambda _: LoadedSeries(), lambda _: Limits()))
    releases = Releases(querier, None)  # type: ignore[arg-type]

    known = judge_releases(querier, comparer, releases, lambda *_: None, TENANT, "version", now_ms, {})
    [release] = (one for one in known.values() if not one.is_waiting)
    assert release.finding is not None
    assert not release.is_withdrawn
    found = re.match(
        r"tracking got slower: (\S+) takes \S+ ms of CPU per request since 2\.\d+, was \S+\. "
        r"It runs 21 queries, was 2, from (app\.py:\d+)\.",
        release.finding.text,
    )
    assert found is not None, release.finding.text
    assert LAZY_LOADS[found[1]] == found[2]
    link = parse_qs(urlsplit(release.finding.path).query)
    assert link["line"][0].endswith(found[2])

    [stall] = StallCheck(querier, TENANT, "version", [CPU_TIME], now_ms).findings()
    assert "fetch_carrier_label (app.py:89) in /label causes 100 %" in stall.text
