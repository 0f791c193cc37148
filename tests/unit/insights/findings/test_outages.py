"""A service that is down or saturated is one finding, from three minutes after the onset to the recovery."""

import numpy as np
import pytest

from tests.support.findings.outage_scenarios import (
    BEGIN,
    NON_OUTAGES,
    ONSET,
    OUTAGES,
    REPAIR,
    TICK,
    SimulatedService,
)
from tests.support.querying.memory_sources import NOW_MS


def service(calls_per_minute: float = 10, interval: int = 15) -> SimulatedService:
    return SimulatedService(np.random.default_rng(1), calls_per_minute, interval)


@pytest.mark.generated
@pytest.mark.parametrize("name", OUTAGES)
def test_an_outage_is_one_uninterrupted_finding(name: str) -> None:
    results = OUTAGES[name](service()).findings()

    assert ONSET < min(results) <= ONSET + 180
    assert REPAIR - TICK <= max(results) < REPAIR + 180 - TICK
    assert list(results) == list(range(min(results), max(results) + 1, TICK))
    [(_id, since_ms)] = {(finding.id, finding.since_ms) for findings in results.values() for finding in findings}
    assert (since_ms - NOW_MS) / 1000 == pytest.approx(ONSET, abs=60)


@pytest.mark.generated
@pytest.mark.parametrize("name", NON_OUTAGES)
def test_ordinary_operation_is_no_finding_even_with_one_upload_per_minute(name: str) -> None:
    assert NON_OUTAGES[name](service(interval=60)).findings() == {}


@pytest.mark.parametrize(
    ("name", "row"),
    [
        ("crash loop at boot", ("No process is serving", "6 deaths", "KeyError in configure (views.py:3)")),
        ("script crashes at boot", ("No process is serving", "6 deaths", "KeyError in configure (views.py:3)")),
        ("crash loop on one host", ("Crash loop", "25 deaths", "KeyError in configure (views.py:3)")),
        (
            "web workers saturated",
            ("All 4 workers busy", "GET /export holds 85 % of their time", "export (views.py:30)"),
        ),
    ],
)
def test_a_finding_names_its_cause(name: str, row: tuple[str, str, str]) -> None:
    results = OUTAGES[name](service()).findings()

    [finding] = results[max(now for now in results if now <= REPAIR)]
    assert (finding.title, finding.change, finding.cause) == row


def test_uploads_that_are_late_are_no_outage() -> None:
    assert service().serve(BEGIN, ONSET).findings(is_delayed=True) == {}
