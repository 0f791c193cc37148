"""Only valid pushes and queries count for health, and only the server's errors as failures."""

import time
from collections import Counter

import pytest

from ingest.access.types import Scope
from ingest.api.metrics import observe_request
from ingest.operations.outcomes import FAILED, PUSHES, QUERIES, TOTAL, OutcomeRecorder
from ingest.wiring import outcomes


@pytest.fixture
def counted(monkeypatch):
    monkeypatch.setattr(outcomes, "RECORDER", OutcomeRecorder(time.monotonic))
    return lambda: sum(outcomes.RECORDER.drain(0, ()).values(), Counter())


@pytest.mark.parametrize(
    ("status", "total", "failed"), [(200, 1, 0), (500, 1, 1), (503, 1, 1), (400, 0, 0), (429, 0, 0), (504, 0, 0)]
)
def test_a_status_counts_unless_it_is_the_clients_doing(counted, status, total, failed):
    observe_request("POST", "/push", status, 0.1, Scope.PUSH)
    counts = counted()
    assert (counts[PUSHES, TOTAL], counts[PUSHES, FAILED]) == (total, failed)


def test_probes_and_malformed_requests_do_not_dilute_the_outcomes(site, counted):
    assert site.client.post("/ingest?name=web&format=folded", b"main 5\n", content_type="text/plain").status_code == 200
    assert site.client.get("/api/v1/labels").status_code == 200
    assert site.client.get("/api/v1/labels?query={").status_code == 400
    assert site.client.get("/api/v1/whoami").status_code == 200
    counts = counted()
    assert (counts[PUSHES, TOTAL], counts[QUERIES, TOTAL]) == (1, 1)
