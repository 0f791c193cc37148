"""Symptoms are grouped on evidence, with the culprit first."""

from typing import Any

import pytest
from msgspec.structs import replace

from ingest.insights.findings.causes import Cause, Wait
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind, SymptomKind
from ingest.insights.incidents.diagnosis import with_diagnosis
from ingest.insights.incidents.grouping import group_symptoms
from ingest.insights.incidents.symptoms import Diagnosis, Symptom
from phlareweb.common.calls.measures import Measure
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite
from tests.support.findings.troubles import LINKS, MINUTE_MS, START_MS, linked, outage, rise

INVENTORY, ORDERS = LINKS
FAILING = {"measure": Measure.FAILURES, "before": 0.0, "after": 0.5}
CASES = {
    "a cascade through three services": [
        [rise("inventory", "/price"), rise("orders", "/quote", calls=INVENTORY), rise("gateway", "/a", calls=ORDERS)]
    ],
    "starting together is not enough": [[rise("inventory", "/a")], [rise("inventory", "/b")], [rise("orders", "/a")]],
    "a caller of two culprits does not join them": [
        [rise("inventory", "/price"), rise("gateway", "/a", calls=INVENTORY)],
        [outage(FindingKind.DOWN, "orders"), rise("gateway", "/a", calls=ORDERS, **FAILING)],
    ],
    "a caller belongs to the slowdown of its size": [
        [rise("inventory", "/price"), rise("gateway", "/a", calls=INVENTORY)],
        [rise("inventory", "/lock", after=9e9), rise("gateway", "/b", calls=INVENTORY, after=8e9)],
    ],
    "and to the failures of its rate": [
        [
            rise("orders", route, **FAILING | {"after": rate}),
            rise("gateway", route, calls=ORDERS, **FAILING | {"after": rate}),
        ]
        for route, rate in (("/x", 0.3), ("/y", 0.9))
    ],
    "a small slowdown does not explain a large one": [
        [rise("inventory", "/price", after=60e6)],
        [rise("gateway", "/a", calls=INVENTORY)],
    ],
    "a cause does not follow its effect": [
        [rise("inventory", "/price", since_ms=START_MS + 60 * MINUTE_MS)],
        [rise("gateway", "/a", calls=INVENTORY)],
    ],
    "several services wait for one destination": [[rise(service, "/a", calls="bank:443") for service in "xy"]],
    "a Redis command names no server": [[rise(service, "/a", calls="redis GET")] for service in "xy"],
    "statements on one table": [
        [rise("x", "/a", sql='SELECT a FROM "pings" WHERE b = ?'), rise("x", "/b", sql="UPDATE pings SET a = ?")],
        [rise("x", "/c", sql="SELECT a FROM checks FOR UPDATE")],
    ],
    "several services wait for one table": [
        [rise("x", "/a", sql='SELECT a FROM "pings"'), rise("y", "/a", sql="UPDATE pings SET a = ?")],
        [rise("y", "/b", sql="SELECT a FROM checks")],
        [rise("z", "/a", sql="SELECT a FROM pings", since_ms=START_MS + 60 * MINUTE_MS)],
    ],
    "a statement without a table names no database": [[rise(service, "/a", sql="COMMIT")] for service in "xy"],
    "a slow database of two services with one table in common": [
        [
            rise(service, f"/{table}", sql=f"SELECT 1 FROM {table}")
            for service, tables in (("x", "abcde"), ("y", "efghi"))
            for table in tables
        ]
    ],
    "timeouts follow from the wait": [[rise("x", "/a"), rise("x", "/a", **FAILING)]],
    "failures that take a little longer are no timeouts": [
        [rise("x", "/a", is_severe=True, **FAILING), rise("x", "/a")]
    ],
    "two unknown lines are not the same line": [
        [rise("x", "/a", site=None, wait=Wait.CORE)],
        [rise("x", "/a", site=NO_SITE, ending="HTTP 503", since_ms=START_MS + 300 * MINUTE_MS, **FAILING)],
    ],
    "services die together at one line, or on one host": [
        [outage(FindingKind.DOWN, service, host=service) for service in "abc"],
        [outage(FindingKind.DOWN, service, host="web-1", site=None) for service in "def"],
        [outage(FindingKind.DOWN, "bug", host="web-1", exception="KeyError")],
        [outage(FindingKind.DOWN, "later", START_MS + 5 * MINUTE_MS, host="web-1")],
    ],
    "unknown hosts are not the same host": [[outage(FindingKind.DOWN, service, site=None)] for service in "xy"],
    "deaths belong to the outage": [[outage(FindingKind.DOWN, "x"), outage(FindingKind.DEATH, "x")]],
    "one route occupies the workers": [
        [
            rise("orders", "/export", after=20e9),
            outage(FindingKind.SATURATED, "orders", route="/export"),
            rise("orders", "/list", measure=Measure.QUEUE_TIME),
            rise("gateway", "/a", calls=ORDERS),
        ]
    ],
    "the whole database is slow": [[rise("x", f"/{table}", sql=f"SELECT 1 FROM {table}") for table in "abcde"]],
}


@pytest.mark.parametrize("expected", CASES.values(), ids=CASES)
def test_groups_and_their_order(expected: list[list[Finding]]) -> None:
    symptoms = linked(finding for group in expected for finding in group)
    for order in (symptoms, symptoms[::-1]):
        groups = [[symptom.finding for symptom in group] for group in group_symptoms(order)]
        assert sorted(groups) == sorted([finding.id for finding in group] for group in expected)


def test_the_route_that_holds_a_pool_is_the_culprit_although_it_mostly_waits_too() -> None:
    def diagnosed(route: str, **fields: Any) -> Symptom:
        [symptom] = linked([rise("orders", route, after=30e9)])
        return with_diagnosis(symptom, Diagnosis(**fields))

    held = Cause(site=CallSite("ship", "orders.py", 25), destination="carrier:443")
    report = diagnosed("/report", occupancy=9)
    waiter = diagnosed("/list", pool_share=0.99, occupancy=0.01, has_queries=True)
    holder = diagnosed("/ship", pool_share=0.7, occupancy=2, has_queries=True, busiest=held)

    assert group_symptoms([waiter, holder, report]) == [[report], [holder, waiter]]
    assert holder.cause == held


def test_services_that_wait_for_the_cores_of_one_host_are_one_incident() -> None:
    symptoms = linked([rise(service, "/a", site=None, wait=Wait.CORE) for service in "xyz"])
    hosts = (Diagnosis(labels={"host": host}) for host in ("web-1", "web-1", "web-2"))
    groups = group_symptoms(map(with_diagnosis, symptoms, hosts, strict=False))
    assert [[symptom.service for symptom in group] for group in groups] == [["x", "y"], ["z"]]


@pytest.mark.parametrize(("onward", "groups"), [(("inventory",), 1), (("search",), 2)])
def test_a_cascade_passes_through_a_service_without_a_finding(onward: tuple[str, ...], groups: int) -> None:
    culprit, caller = linked([rise("inventory", "/price"), rise("gateway", "/a", calls=ORDERS)])
    assert len(group_symptoms([culprit, with_diagnosis(caller, Diagnosis(onward=onward))])) == groups


@pytest.mark.parametrize(
    ("apart_seconds", "episodes", "groups"), [(5, 1, 1), (79, 1, 2), (79, 2, 1)], ids=["at once", "apart", "repeated"]
)
def test_single_deaths_on_a_host_are_one_incident_only_if_they_are_simultaneous(
    apart_seconds: int, episodes: int, groups: int
) -> None:
    [slow] = linked([rise("web", "/a")])
    death = replace(slow, kind=SymptomKind.DYING, evidence=None, cause=Cause(host="one"), episodes=episodes)
    later_ms = death.since_ms + 1000 * apart_seconds
    other = replace(death, key="other", service="nightly", since_ms=later_ms, episode_ms=later_ms)
    assert len(group_symptoms([death, other])) == groups
