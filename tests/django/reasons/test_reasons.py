"""Every rejection reason has the same name in every protocol, in the metric and in the push inbox.

A reason without a row in the table fails here.
"""

import pytest
from django.http import HttpResponse

from ingest.api.grpc.status import GRPC_STATUS
from ingest.profiles.reasons import CONNECT_CODE, HTTP_STATUS, ConnectCode, Reason
from tests.support.site.reason_rows import ROWS, Row
from tests.support.site.reason_scene import TENANT, Scene, discarded, trailers

EVERY = [pytest.param(row, id=f"{row.reason.value}: {row.input}") for row in ROWS]


def test_every_reason_has_one_row() -> None:
    assert [row.reason for row in ROWS] == list(Reason)


def check(endpoint: str, response: HttpResponse, row: Row) -> None:
    """Compare a response's status, code and reason with the row."""
    assert response.status_code == row.statuses[endpoint], (endpoint, response.content)
    # otherwise the request was rejected before the protocol was determined
    if endpoint == "grpc" and response.status_code == 200:
        reported = trailers(response)
        assert int(reported["grpc-status"]) == row.grpc
        assert reported.get("phlare-reason") == (row.reason.value if row.grpc else None)
    elif row.code and endpoint in ("connect", "grpc"):
        assert response.json()["code"] == row.code
        assert response["Phlare-Reason"] == row.reason.value
        assert response.json()["message"]
    elif row.code:
        assert response.json()["code"] == row.code
        assert response.json()["reason"] == row.reason.value
        assert response.json()["message"]


@pytest.mark.parametrize("row", EVERY)
def test_every_endpoint_reports_and_counts_a_reason_the_same_way(scene: Scene, row: Row) -> None:
    profiles, size = discarded(row.reason.value, "samples"), discarded(row.reason.value, "bytes")
    responses = row.send(scene)
    assert set(responses) == set(row.statuses)
    for endpoint, response in responses.items():
        check(endpoint, response, row)
    assert discarded(row.reason.value, "samples") - profiles == row.counted
    grew = discarded(row.reason.value, "bytes") - size
    assert (grew > 0) == (row.counted > 0 and row.reason is not Reason.NO_PROFILES)
    check_inbox(scene, row, len(responses))


def check_inbox(scene: Scene, row: Row, pushes: int) -> None:
    """Compare the push inbox with the row: one entry per endpoint, with the verdict and the reason."""
    reported, lost = scene.inbox.drain()
    assert lost == 0
    if not row.inbox:
        assert not reported
        return
    assert {cause.verdict.value for cause in reported} == {row.inbox}
    assert {cause.tenant for cause in reported} == {TENANT}
    assert sum(tally.count for tally in reported.values()) == pushes
    assert {cause.reason for cause in reported} == {row.reason}
    if row.reason is not Reason.UNKNOWN:
        assert row.inbox == "empty" or all(tally.latest.item.message for tally in reported.values())


@pytest.mark.parametrize("row", EVERY)
def test_the_table_matches_the_code_of_each_reason(row: Row) -> None:
    if row.code:
        code = ConnectCode(row.code)
        assert CONNECT_CODE[row.reason] is code
        assert GRPC_STATUS[code] == row.grpc
        assert row.statuses.get("connect", HTTP_STATUS[code]) == HTTP_STATUS[code]


def test_a_retryable_rejection_has_a_retry_delay(scene: Scene) -> None:
    by_reason = {row.reason: row for row in ROWS}
    for response in by_reason[Reason.RATE_LIMITED].send(scene).values():
        reported = (
            trailers(response).get("retry-after") if response["Content-Type"].startswith("application/grpc") else None
        )
        assert int(reported or response["Retry-After"]) >= 1


def test_a_rejection_of_one_tenant_is_not_counted_for_another(scene: Scene) -> None:
    before = discarded(Reason.RATE_LIMITED.value, "samples")
    scene.lender.levels["somebody-else"] = (0, scene.clock.seconds)
    scene.set_limits(ingestion_rate_bytes_per_second=1000, ingestion_burst_bytes=100_000)
    by_reason = {row.reason: row for row in ROWS}
    responses = by_reason[Reason.EMPTY_PROFILE].send(scene)
    assert {response.status_code for response in responses.values()} == {200}
    assert discarded(Reason.RATE_LIMITED.value, "samples") == before
