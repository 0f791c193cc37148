"""Stalls are an incident only if they are new, last, and block a loop that serves requests."""

import pytest

from ingest.insights.incidents.symptoms import symptoms_of
from phlareweb.common.profiles.call_types import CALLS, STALL_TIME, STALLS
from tests.support.findings.tenant import CPU, Tenant
from tests.support.querying.memory_sources import NOW_MS


@pytest.mark.parametrize(
    ("minutes", "stalls", "label", "changes"),
    [
        (8, 36, "route", ["blocked 30 % of the time, 500 ms per stall"]),
        (3, 36, "route", []),
        (20, 36, "route", []),
        (8, 8, "route", []),
        (8, 36, "task", []),
    ],
    ids=["new", "burst", "always", "little in each process", "no requests"],
)
def test_which_stalls_are_a_symptom(minutes: int, stalls: int, label: str, changes: list[str]) -> None:
    tenant = Tenant()
    for ago in range(1, 21):
        for process in "01":
            labels = {label: "/cart", "process": process}
            tenant.add(CPU, ago, {"main": 1e9}, **labels)
            tenant.add(CALLS, ago, {"call": 50}, **labels)
            if ago <= minutes:
                tenant.add(STALLS, ago, {"main;cart": stalls}, **labels)
                tenant.add(STALL_TIME, ago, {"main;cart": stalls * 5e8}, **labels)

    [finding] = tenant.findings()
    assert [symptom.change for symptom in symptoms_of([finding], NOW_MS)] == changes
