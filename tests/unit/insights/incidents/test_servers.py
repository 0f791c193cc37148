"""A server is blamed for its own new errors, or for responding to none of its callers."""

import pytest

from ingest.insights.findings.kinds import SymptomKind
from ingest.insights.incidents.diagnosis import diagnose
from ingest.insights.incidents.symptoms import Symptom
from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.calls import handler_of
from phlareweb.common.profiles.call_types import CALL_OUTCOMES, DESTINATION_OUTCOMES, FAILURES, WALL_TIME
from tests.support.findings.simulated_process import PAY, SimulatedProcess, added, at_line, tenant_of
from tests.support.querying.memory_sources import NOW_MS, TENANT

ONSET = -200


def caller(name: str, before: str, after: str) -> SimulatedProcess:
    process = SimulatedProcess((("service_name", name),))
    for at in range(-900, 0, 10):
        if status := before if at < ONSET else after:
            process.send(DESTINATION_OUTCOMES, at, (added(f"postgresql db:5432: {status}"),), 5, PAY)
    return process


def is_blamed(kind: SymptomKind, *processes: SimulatedProcess) -> bool:
    times = {"since_ms": NOW_MS + 1000 * ONSET, "episode_ms": NOW_MS + 1000 * ONSET, "last_ms": NOW_MS}
    symptom = Symptom(key="", kind=kind, service="shop", handler=handler_of(dict(PAY)), **times)
    [diagnosed] = diagnose(ProcessStateReader(tenant_of(*processes).querier()), TENANT, [symptom], {}, {}, NOW_MS)
    return diagnosed.cause.server is not None


@pytest.mark.parametrize(
    ("before", "after", "outcome", "expected"),
    [
        ("ok", "ECONNREFUSED", "failed: ECONNREFUSED", True),
        ("ok", "ECONNREFUSED", "HTTP 503 failed", True),
        ("ECONNREFUSED", "ECONNREFUSED", "failed", False),
        ("ok", "ECONNREFUSED", "failed: ENOSPC", False),
        ("ok", "EMFILE", "failed: EMFILE", False),
        ("ok", "SQLSTATE 42703", "failed: SQLSTATE 42703", False),
    ],
)
def test_errors_must_be_new_be_the_servers_and_fit_the_failures(
    before: str, after: str, outcome: str, expected: bool
) -> None:
    shop = caller("shop", before, after)
    shop.send(CALL_OUTCOMES, -60, (added(outcome),), 100, PAY)

    assert is_blamed(SymptomKind.FAILING, shop) == expected


def test_a_pool_that_cannot_connect_names_its_server() -> None:
    shop, in_pool = caller("shop", "ok", ""), ("getconn", "/env/site-packages/psycopg_pool/pool.py", 9)
    shop.send(CALL_OUTCOMES, -60, (added("failed"),), 100, PAY)
    shop.send(FAILURES, -60, (*at_line(12), in_pool, added("PoolTimeout")), 100, PAY)
    shop.send(DESTINATION_OUTCOMES, -90, (added("postgresql db:5432: ECONNREFUSED"),), 2)

    assert is_blamed(SymptomKind.FAILING, shop)


@pytest.mark.parametrize(("before", "after", "expected"), [("ok", "", True), ("ok", "ok", False), ("", "", False)])
def test_stuck_calls_blame_a_server_only_if_its_other_callers_get_no_response_either(
    before: str, after: str, expected: bool
) -> None:
    shop, in_driver = caller("shop", "ok", ""), ("execute", "/env/site-packages/psycopg/cursor.py", 9)
    shop.send(WALL_TIME, -60, (*at_line(12), in_driver, added("wait")), 1e11, PAY)

    assert is_blamed(SymptomKind.STUCK, shop, caller("billing", before, after)) == expected
