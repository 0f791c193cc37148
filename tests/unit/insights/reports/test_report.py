"""A report has the cores that were used, the releases that changed them, and says what it does not know."""

from itertools import pairwise
from random import Random

import pytest

from ingest.insights.releases.analysis.comparison import ComparisonVerdict
from ingest.insights.releases.current import CurrentRelease
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.insights.reports.document import Document
from ingest.insights.reports.report import MAX_COMPARED, MAX_DRAWN, Report, Reporter
from ingest.insights.reports.report_document import report_document
from ingest.insights.reports.wording import Style, visible
from ingest.insights.service_stats.usage import Period
from ingest.profiles.reasons import Reason, Rejection
from ingest.querier.types import MissingSource, QueryRejectedError, Selection, SourceReport, UnavailableError
from phlareweb.common.time_units import MS_PER_HOUR, MS_PER_WEEK
from tests.support.comparing.fortnight import BOTH, END_MS, LAST, USUAL, WEEK, Fortnight
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources
from tests.support.querying.service_fleet import rolled_back
from tests.support.site.fakes import MemoryQuerier
from tests.support.storage.pushes import Group, samples


def written(report: Report, price: float = 0.0) -> Document:
    return report_document(report, Style(visible, price=price))


def rows_of(document: Document) -> list[dict[str, str]]:
    """Return the last table."""
    table = document.sections[-1].table
    assert table is not None
    return [{cell.column.title: " ".join(one.text for one in cell.lines) for cell in row} for row in table.rows]


def test_a_slower_release_has_its_time_cause_line_and_cost() -> None:
    document = written(Fortnight().release("shop", 58).run("mail", BOTH).report(), price=0.05)
    assert document.summary == [
        "shop 1.5: load_tax_rate is new: 50 % of CPU, called from serve. "
        "At equal load that adds 2.00 cores, which cost 16.80 per week. See load_tax_rate.py:78."
    ]
    change = document.sections[0]
    assert (change.verdict, change.sentences[0]) == (
        "slower",
        "This release replaced 1.4 at about Wed 2024-01-03 10:00 UTC.",
    )
    assert [[frame.name for frame in one.frames if frame.name in one.marks] for one in change.flames] == [
        [],
        ["load_tax_rate"],
    ]
    # 4 cores for 168 hours and 2 more for 110.
    assert [(one.title, one.value) for one in document.figures[:3]] == [
        ("Cores", "5.31"), ("Core hours", "892"), ("Cost", "44.60"),
    ]  # fmt: skip
    assert document.figures[0].note == "+33 % compared with the previous 7 days"
    assert document.warnings == []


def test_a_release_that_was_rolled_back_within_the_last_step_is_not_listed() -> None:
    querier = rolled_back(25).sources.querier()
    reporter = Reporter(querier, FunctionComparer(querier), TENANT, "version", (), lambda: False)
    assert rows_of(written(reporter.report("", Period.of(NOW_MS - MS_PER_WEEK, NOW_MS))))[0]["Release"] == "1.4"


@pytest.mark.parametrize(
    ("after", "added"),
    [
        pytest.param({"parse": 3.0, "render": 1.0}, 2.0, id="a function takes three times as much"),
        pytest.param({"parse": 6.0, "render": 2.0}, 4.0, id="the same at twice the load"),
        pytest.param({"render": 1.0}, -1.0, id="it is gone"),
    ],
)
def test_cost_of_a_change_is_computed_at_equal_load(after: dict[str, float], added: float) -> None:
    fortnight = Fortnight().run("shop", range(-168, 50), {**USUAL, "log": 1.0}, version="1.4")
    report = fortnight.run("shop", range(50, 168), {**after, "log": after["render"]}, version="1.5").report()
    (event,) = report.events
    assert event.explanation.functions[0].function == "parse"
    assert event.added_cores == pytest.approx(added)
    assert event.explanation.lines["parse"][0][:2] == ("parse.py", 78)


@pytest.mark.parametrize(
    ("hour", "reported"),
    [
        (-1, "Its last release, 1.5, began Sun 2023-12-31 23:00 UTC."),
        (0, "This release replaced 1.4 at about Mon 2024-01-01 00:00 UTC."),
        (160, "This release replaced 1.4 at about Sun 2024-01-07 16:00 UTC."),
    ],
)
def test_release_belongs_to_the_week_in_which_it_began(hour: int, reported: str) -> None:
    assert written(Fortnight().release("shop", hour).report()).sections[0].sentences[0].startswith(reported)


def test_rolled_back_release_is_reported_in_both_directions() -> None:
    fortnight = Fortnight().run("shop", range(-168, 20), version="1.4").run("shop", range(40, 168), version="1.4")
    report = fortnight.run("shop", range(20, 40), {**USUAL, "tax": 2.0}, version="1.5").report()
    reported = [(one.of.release and one.of.release.value, one.explanation.found.verdict) for one in report.events]
    assert reported == [("1.5", ComparisonVerdict.SLOWER), ("1.4", ComparisonVerdict.FASTER)]


@pytest.mark.parametrize(
    ("hours", "is_reported"),
    [
        pytest.param({"1.4": BOTH, "1.5": range(20, 40)}, True, id="a withdrawn canary"),
        pytest.param({"1.4": [*range(-168, 20), *range(40, 168)], "1.5": range(20, 40)}, True, id="a rollback"),
        pytest.param({"1.4": range(-168, 20), "1.5": range(20, 40), "1.6": range(40, 168)}, False, id="a successor"),
        pytest.param({"stable": BOTH, "1.5": range(20, 168)}, False, id="a running canary"),
    ],
)
def test_a_slower_release_is_reported_with_the_return_to_its_predecessor(hours, is_reported: bool) -> None:
    fortnight = Fortnight()
    for version, when in hours.items():
        fortnight.run("shop", when, USUAL if version in ("1.4", "stable") else {**USUAL, "tax": 2.0}, version=version)
    document = written(fortnight.report())

    assert document.summary[0].startswith("shop 1.5: tax is new")
    for text in (document.summary[0], document.sections[0].sentences[0]):
        assert ("The service later returned to" in text) == is_reported


def test_unchanged_and_inconclusive_releases_are_distinguished() -> None:
    document = written(Fortnight().release("same", 30, USUAL).release("young", 166).report())
    assert document.summary == [
        "1 release could not be compared.",
        "1 release made no function slower or faster by itself.",
    ]


def test_a_quiet_week_is_one_line() -> None:
    document = written(Fortnight().run("shop", BOTH, version="1.4").report())
    assert document.summary == ["No new release was seen, and no service uses clearly more than before."]
    assert [one.title for one in document.figures] == ["Cores", "Core hours", "Services"]
    assert "Cost" not in rows_of(document)[0]


def test_growth_without_a_release_names_a_function_unless_it_is_only_load() -> None:
    fortnight = Fortnight().run("busy", range(-168, 0)).run("busy", LAST, {"parse": 2.0, "render": 2.0})
    fortnight.run("flag", range(-168, 100)).run("flag", range(100, 168), {**USUAL, "trace": 2.0})
    first, second = written(fortnight.report()).summary
    assert first.startswith("flag uses 2.81 cores, up from 2.00: trace is new: 50 % of CPU")
    assert second.startswith("busy uses 4.00 cores, up from 2.00. No function")


def test_a_release_without_a_cause_does_not_hide_that_its_service_uses_more() -> None:
    document = written(Fortnight().release("shop", 0, {"parse": 2.0, "render": 2.0}).report())
    assert document.summary[0].startswith("shop uses 4.00 cores, up from 2.00. No function changed significantly")


def test_a_renamed_service_is_new_and_no_growth() -> None:
    document = written(Fortnight().run("old", range(-168, 0)).run("renamed", LAST).report())
    assert document.figures[0].note.startswith("0 %")
    assert [(row["Service"], row["Change"]) for row in rows_of(document)] == [("renamed", "new")]


def test_a_week_before_with_few_profiles_is_not_compared() -> None:
    report = Fortnight().run("shop", range(-30, 168)).report()
    assert (report.cores_before, report.events, written(report).figures[0].note) == (None, [], "")


def test_the_first_days_of_an_installation_are_not_spread_over_a_week() -> None:
    fortnight = Fortnight()
    for minute in range(0, 60, 10):  # as agents do, far more often than a step
        part = Fortnight(end_ms=END_MS + (minute - 25) * 60_000)
        fortnight.rows += part.run("shop", range(120, 168), {"parse": 2 / 6}).rows
    document = written(fortnight.report())
    assert float(document.figures[0].value) == pytest.approx(2, rel=0.01)
    assert document.figures[1].value == "96.0"
    assert document.warnings[0].startswith("Profiles cover only 2 days: ")


def test_one_service_has_its_functions_and_nothing_of_others() -> None:
    report = Fortnight().run("shop", BOTH, {"parse": 3.0, "render": 1.0}).release("mail", 50).report("shop")
    document = written(report, price=1.0)
    assert rows_of(document) == [
        {"Function": "parse", "Cores": "3.00", "Share": "75.0 %", "Cost": "504"},
        {"Function": "render", "Cores": "1.00", "Share": "25.0 %", "Cost": "168"},
    ]
    assert (len(document.sections[-1].flames), report.events) == (1, [])


def test_largest_releases_are_compared_and_the_rest_are_counted() -> None:
    fortnight = Fortnight()
    for number in range(MAX_COMPARED + 2):
        fortnight.run(f"s{number}", range(6), version="1.4")
        fortnight.run(f"s{number}", range(6, 12), {**USUAL, "tax": 1.0 + number}, version="1.5")
    report = fortnight.run("all week", BOTH).report()
    assert [one.of.usage.name for one in report.events] == [f"s{number}" for number in range(MAX_COMPARED + 1, 1, -1)]
    assert sum(one.explanation.graphs is not None for one in report.events) == MAX_DRAWN
    assert written(report).warnings[0].startswith("2 more possible changes could not be compared.")


def test_report_without_time_for_comparisons_does_not_claim_no_change() -> None:
    document = written(Fortnight().release("shop", 50).report(has_time=False))
    assert (document.summary, len(document.warnings)) == ([], 1)


def test_a_comparison_that_fails_leaves_the_figures_and_says_why() -> None:
    class Tired(MemoryQuerier):
        def comparison_side(self, _sel: object) -> None:
            raise UnavailableError("No answer in time.")

    fortnight = Fortnight().release("shop", 50)
    document = written(fortnight.report(querier=Tired(fortnight.rows, END_MS)))
    assert "Some data is missing: No answer in time." in document.warnings
    assert document.figures[0].title == "Cores"


def test_report_fails_when_the_query_result_is_incomplete() -> None:
    fortnight = Fortnight().run("shop", BOTH)
    incomplete = SourceReport(("a", "b"), (MissingSource("b", "silent"),), complete=False)
    with pytest.raises(UnavailableError, match="b"):
        fortnight.report(querier=MemoryQuerier(fortnight.rows, END_MS, incomplete))


def test_previous_week_is_unknown_when_query_limits_reject_it() -> None:
    class Forgetful(MemoryQuerier):
        def bounds(self, sel: Selection) -> tuple[int, int]:
            if sel.end_ms < WEEK.from_ms:
                raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, "too old"))
            return super().bounds(sel)

    fortnight = Fortnight().run("shop", BOTH)
    report = fortnight.report(querier=Forgetful(fortnight.rows, END_MS))
    assert (report.cores, report.cores_before) == (pytest.approx(2), None)


@pytest.mark.parametrize("length_ms", [1000, MS_PER_HOUR, MS_PER_WEEK, MS_PER_WEEK + 1000, 92 * 24 * MS_PER_HOUR])
def test_a_period_is_exactly_the_requested_range(length_ms: int) -> None:
    period = Period.of(END_MS - length_ms, END_MS)
    assert (period.from_ms, period.time_of(period.steps)) == (END_MS - length_ms, END_MS)
    assert 0 <= period.steps * period.step_ms - length_ms < period.steps
    assert period.steps <= 168


@pytest.mark.parametrize("gap_seconds", [15, 50, 200])
@pytest.mark.parametrize("hours", [1, 168])
def test_releases_that_ran_briefly_are_reported(gap_seconds: int, hours: int) -> None:
    sources = MemorySources()
    for number, minutes_ago in enumerate((10, 10 - gap_seconds / 60, 10 - 3 * gap_seconds / 60 + 1 / 6)):
        time_ns = round(NOW_MS - 60_000 * minutes_ago) * 10**6
        labels = ("__name__", "process_cpu"), ("service_name", "shop"), ("version", f"1.{number}")
        sources.add("a", Group(samples(main=(1, 10**9)), number + 1, time_ns, labels))
    querier = sources.querier()
    reporter = Reporter(querier, FunctionComparer(querier), TENANT, "version", (), lambda: True)
    report = reporter.report("shop", Period.of(NOW_MS - hours * MS_PER_HOUR, NOW_MS))
    releases = sorted((event.of.release.before, event.of.release.value) for event in report.events)
    assert releases == [("1.0", "1.1"), ("1.1", "1.2")]
    assert " 0 minutes" not in written(report).warnings[0]


@pytest.mark.parametrize("seed", range(20))
def test_releases_within_one_step_are_reported_in_the_order_in_which_they_ran(seed: int) -> None:
    random, sources = Random(seed), MemorySources()
    names = random.sample(["0f3a", "5b21", "9c07", "c4de", "e810"], 4)  # commits, which sort in any order
    start_ms = NOW_MS - random.randrange(60_000, 600_000)
    for number, name in enumerate(names):
        duration_ms, labels = random.randrange(200, 3000), (("service_name", "shop"), ("version", name))
        stacks, labels = samples(main=(1, duration_ms * 10**6)), (("__name__", "process_cpu"), *labels)
        sources.add("a", Group(stacks, number + 1, start_ms * 10**6, labels, duration_ns=duration_ms * 10**6))
        start_ms += duration_ms + random.randrange(1, 500)
    querier = sources.querier()
    reporter = Reporter(querier, FunctionComparer(querier), TENANT, "version", (), lambda: True)

    report = reporter.report("shop", Period.of(NOW_MS - MS_PER_HOUR, NOW_MS))

    assert {(event.of.release.before, event.of.release.value) for event in report.events} == set(pairwise(names))
    assert report.services[0].service.current == CurrentRelease(names[-1])
