"""The home page names the same rollback as the Services page."""

import pytest

from ingest.insights.findings.findings import Finding
from ingest.insights.findings.kinds import FindingKind
from ingest.insights.findings.releases import ReleaseAssessment
from ingest.insights.findings.rollbacks import judge_rollbacks, replacing, withdraw
from tests.support.findings.slower_release import CPU
from tests.support.querying.memory_sources import NOW_MS, TENANT
from tests.support.querying.service_fleet import Fleet, rolled_back


def findings(fleet: Fleet) -> list[Finding]:
    return list(judge_rollbacks(fleet.sources.querier(), TENANT, "version", [CPU], NOW_MS))


@pytest.mark.parametrize("minutes_ago", [1, 25])
def test_a_rollback_replaces_the_finding_about_the_withdrawn_release(minutes_ago: int) -> None:
    fleet = rolled_back(minutes_ago)
    (found,), listed = findings(fleet), fleet.services()["shop"].rollback
    assert found.text == "shop was rolled back from 1.5 to 1.4."
    assert listed is not None
    assert found.since_ms == listed.at_ms
    known = {f"{service}\x001.5": ReleaseAssessment(service, 0, 1) for service in ("shop", "other")}
    assert [one.is_withdrawn for one in withdraw(known, [found]).values()] == [True, False]


def test_a_rollback_is_listed_only_if_its_release_was() -> None:
    (found,) = rollbacks = findings(rolled_back(25))
    slower = Finding(kind=FindingKind.RELEASE, subject=found.subject, text="shop 1.5 got slower", path="/")
    known = {found.subject: ReleaseAssessment("shop", 0, 1, slower)}
    assert replacing(rollbacks, {found.subject: ReleaseAssessment("shop", 0, 1)}, ()) == ()
    assert replacing(rollbacks, withdraw(known, rollbacks), ()) == ()
    assert replacing(rollbacks, known, ()) == replacing(rollbacks, withdraw(known, rollbacks), rollbacks) == (found,)


def test_after_an_hour_neither_page_names_the_rollback() -> None:
    fleet = rolled_back(61)
    assert (findings(fleet), fleet.services()["shop"].rollback) == ([], None)
