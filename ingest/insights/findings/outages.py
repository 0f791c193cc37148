"""The check for services that are down or saturated, which runs at every tick."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from ingest.insights.findings.down import judge_down
from ingest.insights.findings.findings import Finding, FindingKind
from ingest.insights.findings.process_state import SETTLED_MS
from ingest.insights.findings.saturation import judge_saturation
from ingest.insights.process_state.reader import ProcessStateReader


def judge_outages(
    reader: ProcessStateReader,
    tenant: str,
    known: Sequence[Finding],
    now_ms: int,
    may_be_delayed: Callable[[str], bool] = lambda _service: False,
) -> tuple[Finding, ...]:
    """Return the findings that replace ``known``. Raises QueryRejectedError and UnavailableError.

    ``may_be_delayed`` returns whether a service's latest profiles may be missing for another reason than an outage.
    """
    down, saturated = (
        {finding.subject: finding for finding in known if finding.kind is kind}
        for kind in (FindingKind.DOWN, FindingKind.SATURATED)
    )
    return (
        *judge_down(reader, tenant, down, may_be_delayed, now_ms - SETTLED_MS),
        *judge_saturation(reader, tenant, saturated, now_ms - SETTLED_MS),
    )
