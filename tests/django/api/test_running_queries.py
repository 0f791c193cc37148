"""The list of running queries leaves out the brief requests of the pages that show it."""

import pytest

from ingest.application.running_queries import _load_of
from ingest.profiles.tenant import SERVER_QUEUE
from ingest.querier.admission import QueryOrigin
from ingest.wiring.queries import ADMISSION


@pytest.mark.parametrize(
    ("queue", "age_seconds", "is_listed"), [(SERVER_QUEUE, 0, False), (SERVER_QUEUE, 5, True), ("team-a", 0, True)]
)
def test_a_request_without_a_tenant_is_listed_only_if_it_lasts(queue: str, age_seconds: int, is_listed: bool) -> None:
    query = ADMISSION.open(QueryOrigin(queue, "api/v1/status/queries", "127.0.0.1", "browser"))
    try:
        ADMISSION.submit(query, lambda: None)
        query.arrived_seconds -= age_seconds
        load = _load_of([query])
    finally:
        ADMISSION.close(query)
    assert (len(load.queries), len(load.queues)) == (is_listed, is_listed)
