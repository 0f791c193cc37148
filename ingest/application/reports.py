"""Builds reports."""

import time

from django.conf import settings
from django.utils.timezone import get_current_timezone

from ingest.insights.reports.explanation import Explainer, Explanation
from ingest.insights.reports.report import Report, Reporter
from ingest.insights.reports.wording import Style
from ingest.insights.service_stats.usage import Period
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.reasons import Rejection
from ingest.profiles.repositories import RepositoryRule, parse_repositories
from ingest.profiles.stacks.frame_options import Origin
from ingest.querier.types import Selection
from ingest.text.chat_text import Escape
from ingest.wiring import processes
from ingest.wiring.calls import get_call_costs, get_verdicts
from ingest.wiring.metrics import get_comparer

#: A request starts no new comparison after this long.
_WAITING_SECONDS = 15.0


def get_report(
    tenant: str, service: str, period: Period, seconds: float = _WAITING_SECONDS, matchers: tuple[Matcher, ...] = ()
) -> Report:
    """Return the report for one service, or for all if `service` is empty.

    Raises QueryRejectedError and UnavailableError.
    """
    until = time.monotonic() + seconds
    label = processes.get_limits(tenant).release_label
    reporter = Reporter(
        processes.get_querier(),
        get_comparer(),
        tenant,
        label,
        _repositories(tenant),
        lambda: time.monotonic() < until,
        get_call_costs(),
        get_verdicts(),
        matchers,
    )
    return reporter.report(service, period)


def get_explanation(left: Selection, right: Selection, focus: frozenset[Origin] = frozenset()) -> Explanation:
    """Return a comparison with source lines and graphs. Only the graphs have the ``focus``.

    Raises QueryRejectedError and UnavailableError.
    """
    explainer = Explainer(
        processes.get_querier(),
        get_comparer(),
        [repository for tenant in left.tenants for repository in _repositories(tenant)],
    )
    return explainer.with_graphs(explainer.with_lines(explainer.compare_selections(left, right)), focus)


def get_style(escape: Escape, tenant: str, site: str | None) -> Style:
    """Return the formatting options for a tenant's report.

    ``site`` is the base URL for links. If it is None, the report has no links.
    """
    named = tenant if settings.INGEST.multitenancy_enabled else ""
    return Style(escape, site or "", site is not None, named, settings.INGEST.core_hour_price, get_current_timezone())


def _repositories(tenant: str) -> tuple[RepositoryRule, ...]:
    rules = parse_repositories(processes.get_limits(tenant).source_repositories)
    return () if isinstance(rules, Rejection) else rules
