"""The demo's load follows the clock: its report names the regression at any minute."""

import pytest

from ingest.demo.schedule import DAY_SECONDS, STREAMS
from ingest.insights.calls.reader import CallReader
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.insights.reports.report import Reporter
from ingest.insights.reports.report_document import report_document
from ingest.insights.reports.wording import Style, visible
from ingest.insights.service_stats.usage import Period
from ingest.profiles.limits import Limits
from tests.support.querying.demo_sources import demo_hour
from tests.support.querying.memory_sources import HOUR_MS, NOW_MS, TENANT

CHECKOUT = STREAMS[:2]


@pytest.mark.generated
@pytest.mark.parametrize("minute", range(0, DAY_SECONDS // 60, 4))
def test_the_cause_is_named_and_drawn(minute: int) -> None:
    pushed_ms = NOW_MS - HOUR_MS + minute * 60_000 + 30_000
    querier = demo_hour(pushed_ms, CHECKOUT).querier()
    reporter = Reporter(querier, FunctionComparer(querier), TENANT, "version", (), lambda: True)
    for queried_ms in (pushed_ms + 10_000, pushed_ms + 540_000):
        first, *_ = reporter.report("checkout", Period.of(queried_ms - 7 * 24 * HOUR_MS, queried_ms)).events
        assert first.added_cores is not None
        cause = first.explanation.functions[0]
        assert (first.of.release.value, cause.function, cause.change) == ("1.5.0", "load_tax_rate", "new")
        assert cause.callers[0] == "price_items"
        assert 0.3 < cause.right_share < 0.6
        assert first.explanation.graphs is not None


@pytest.mark.slow
def test_the_summary_names_no_line_of_a_library_if_routes_have_their_own() -> None:
    querier = demo_hour(NOW_MS - 60_000, STREAMS[-1:]).querier()
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: None, lambda _: Limits()))
    reporter = Reporter(querier, comparer, TENANT, "version", (), lambda: True)
    report = reporter.report("tracking", Period.of(NOW_MS - 7 * 24 * HOUR_MS, NOW_MS))
    summary = report_document(report, Style(visible)).summary[0]
    assert "app.py:78" in summary
    assert "site-packages" not in summary
