"""A recent release is compared repeatedly, and its finding is dropped when the next release begins."""

from dataclasses import dataclass, field, replace

from ingest.insights.findings.releases import ReleaseAssessment, judge_releases
from ingest.insights.releases.analysis.comparison import Comparison, ComparisonVerdict
from ingest.insights.releases.detection import Release
from ingest.querier.types import QueryResult, SourceReport, TimeSeries
from tests.support.findings.slower_release import CPU, SLOWER

MINUTE_MS = 60_000
NOW_MS = 1_800_000_000_000


@dataclass
class Scene:
    """A server with releases of one service."""

    releases: list[Release]
    profiles: int = 100
    verdict: Comparison = SLOWER
    known: dict[str, ReleaseAssessment] = field(default_factory=dict)
    compared: int = 0
    #: The minutes with profiles of each version, counted from ``NOW_MS``.
    running: dict[str, range] = field(default_factory=dict)

    def profile_types(self, tenants, start_ms, end_ms):
        return QueryResult((CPU,), SourceReport(), 0)

    def of(self, sel, label):
        return QueryResult(tuple(self.releases), SourceReport(), 0)

    successions = of

    def select_series(self, sel, step_ms, group_by, limit, average):
        times = {value: [NOW_MS + at * MINUTE_MS for at in minutes] for value, minutes in self.running.items()}
        service = ("service_name", "shop")
        lines = [TimeSeries((service, ("version", value)), at, [1.0] * len(at)) for value, at in times.items()]
        return QueryResult(tuple(lines), SourceReport(), 0)

    def count(self, sel):
        return QueryResult(self.profiles, SourceReport(), 0)

    def counts(self, sel, group_by):
        counts = {(("service_name", "shop"), ("version", one.value)): self.profiles for one in self.releases}
        return QueryResult(counts, SourceReport(), 0)

    def compare(self, left, right, smallest_change):
        self.compared += 1
        return QueryResult(self.verdict, SourceReport(), 0)

    def analyse(self, after_minutes: int = 0) -> list[str]:
        """Judge the releases and return the texts of the findings that are not withdrawn."""
        now_ms = NOW_MS + after_minutes * MINUTE_MS
        self.known = judge_releases(self, self, self, lambda *_: None, "team-a", "version", now_ms, self.known)  # type: ignore[arg-type]
        return [one.finding.text for one in self.known.values() if one.finding and not one.is_withdrawn]


def release(value: str, age_minutes: int, before: str = "1.4") -> Release:
    return Release("shop", value, NOW_MS - age_minutes * MINUTE_MS, before)


def test_the_function_whose_self_time_grew_most_is_named() -> None:
    scene = Scene([release("1.5", 20)])
    assert scene.analyse() == ["shop 1.5 got slower: tax is new: 44 % of CPU, called from price."]
    (one,) = scene.known.values()
    assert one.finding is not None
    assert "&fn=tax" in one.finding.path


def test_a_release_that_has_just_started_is_not_judged_yet() -> None:
    scene = Scene([release("1.5", 9)])
    assert (scene.analyse(), scene.compared) == ([], 0)
    assert len(scene.analyse(1)) == 1


def test_release_is_compared_again_when_its_profile_count_doubles() -> None:
    scene = Scene([release("1.5", 20)])
    scene.analyse()
    scene.profiles = 199
    scene.analyse(5)
    assert scene.compared == 1
    scene.profiles, scene.verdict = 200, replace(SLOWER, verdict=ComparisonVerdict.EQUAL, findings=())
    assert (scene.analyse(6), scene.compared) == ([], 2)


def test_old_release_is_still_reported_until_the_next_begins() -> None:
    scene = Scene([release("1.5", 20)])
    scene.analyse()
    scene.releases = []
    assert len(scene.analyse(600)) == 1
    scene.releases, scene.verdict = (
        [release("1.4", -580, before="1.5")],
        replace(SLOWER, verdict=ComparisonVerdict.UNSURE),
    )
    assert scene.analyse(600) == []


def test_finding_of_a_withdrawn_canary_is_removed() -> None:
    scene = Scene([release("1.5", 20)], running={"1.4": range(-90, 3), "1.5": range(-20, 1)})
    assert len(scene.analyse(2)) == 1
    scene.running["1.4"] = range(-90, 7)
    assert scene.analyse(6) == []


def test_a_job_that_pauses_is_not_withdrawn() -> None:
    scene = Scene([release("1.5", 130)], running={"1.4": range(-170, 1), "1.5": range(-129, 0, 50)})
    assert len(scene.analyse()) == 1


def test_a_slower_rollback_says_that_it_is_one() -> None:
    scene = Scene([release("1.4", 20, before="1.5")], running={"1.4": range(-90, 1), "1.5": range(-60, -20)})
    assert scene.analyse()[0].startswith("shop was rolled back from 1.5 to 1.4 and got slower: tax is new")
