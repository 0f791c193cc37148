"""The host of the catalogue and the bucket is unreachable. Pushes continue, queries fail with a reason, and uploads
catch up later.
"""

import json
import time

import pytest

from tests.support.cluster.marked_profiles import PROFILE_TYPE
from tests.support.hosts.durations import CUT_SECONDS
from tests.support.hosts.fleet import INGESTERS, Fleet, seconds_until
from tests.support.hosts.traffic import Traffic

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.release]

#: A dead connection is dropped after 20 s. The remainder allows for a busy machine.
REJECTED_WITHIN_SECONDS = 60.0


def query_service(fleet: Fleet, service: str) -> tuple[int, str]:
    """Return status and body of a query that needs the catalogue."""
    now_ms = time.time_ns() // 1_000_000
    request = {
        "profileTypeID": PROFILE_TYPE,
        "labelSelector": f'{{service_name="{service}"}}',
        "start": now_ms - 600_000,
        "end": now_ms + 60_000,
    }
    status, body, _ = fleet.request(
        "POST",
        "/querier.v1.QuerierService/SelectMergeStacktraces",
        json.dumps(request).encode(),
        {"Content-Type": "application/json"},
        timeout_seconds=REJECTED_WITHIN_SECONDS,
    )
    return status, body.decode()


def test_pushes_continue_and_queries_fail_with_a_reason(fleet: Fleet) -> None:
    others = ("web", *INGESTERS)
    traffic = Traffic(fleet, "all-data-away")
    with traffic.flowing():
        traffic.wait_for_more(10)
        with fleet.network.cuts(*((host, "data") for host in others), *(("data", host) for host in others)):
            started = time.monotonic()
            status, body = query_service(fleet, traffic.service)
            rejected_seconds = time.monotonic() - started
            time.sleep(max(0.0, CUT_SECONDS - rejected_seconds))
            traffic.wait_for_more(10)
        assert status == 503, body
        assert "catalogue" in body
        recovered = seconds_until(lambda: query_service(fleet, traffic.service)[0] == 200, "queries are answered again")
    verdict = traffic.verdict()
    verdict.report("data_away", slowest_refusal=rejected_seconds, recovered_seconds=recovered)
    verdict.assert_nothing_lost_or_doubled()
    assert not traffic.rejections, traffic.rejections[:5]
