"""Resolves ``service`` and ``base``, which mean the same in every tool that has a baseline."""

from dataclasses import replace
from typing import Annotated

from msgspec import Meta

from ingest.api.mcp.arguments import ToolError, complete, matchers_of
from ingest.api.mcp.text import one_line
from ingest.insights.service_stats.activity import aligned
from ingest.insights.service_stats.documents import require_compared
from ingest.insights.service_stats.reader import PageReader
from ingest.insights.service_stats.scope import ComparedService
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.querier.types import Selection

Base = Annotated[
    str,
    Meta(
        description='The baseline: a release (`1.4.0`), labels (`host="web-1"`), `before` (the time before the range), '
        "`yesterday`, or `others` (all but the label value in `service`). Default: the previous release."
    ),
]
#: The name of a baseline as the pages know it, which is empty for the default; or else its whole selector.
Baseline = str | tuple[Matcher, ...]


def parse_baseline(reader: PageReader, sel: Selection, base: str) -> Baseline:
    """Return the baseline that the argument ``base`` names for the profiles ``sel``."""
    matchers = matchers_of(base)
    service = tuple(matcher for matcher in sel.matchers if matcher.name == LABEL_SERVICE_NAME)
    if matchers == (Matcher(LABEL_SERVICE_NAME, "=", name := base.strip()),):  # a single word
        everything = replace(sel, matchers=(), profile_type=None)
        if name not in complete(reader.querier.label_values(everything, LABEL_SERVICE_NAME)):
            return name
    labels = tuple(matcher for matcher in matchers if matcher not in service)
    is_other_service = any(matcher.name == LABEL_SERVICE_NAME for matcher in labels)
    release_operators = [matcher.op for matcher in (*sel.matchers, *labels) if matcher.name == reader.release_label]
    if len(labels) == 1 and labels[0].name == reader.release_label and set(release_operators) == {"="}:
        return labels[0].value
    return (labels if is_other_service else (*service, *labels)) if labels else ""


def compared_service(reader: PageReader, sel: Selection, baseline: Baseline) -> ComparedService:
    """Return the service that ``sel`` names, in the release that it names or else in the current one.

    Raises ToolError, and QueryRejectedError if the service, the release or a named baseline has no profiles.
    """
    named = {matcher.name: matcher for matcher in sel.matchers if matcher.op == "="}
    if LABEL_SERVICE_NAME not in named:
        raise ToolError("Name one service from list_services.")
    # The baseline may be another release, so the release is not a part of the selector.
    service, release = named[LABEL_SERVICE_NAME], named.get(reader.release_label)
    others = tuple(matcher for matcher in sel.matchers if matcher not in (service, release))
    whole = aligned(replace(sel, matchers=others, profile_type=None))
    name = baseline if isinstance(baseline, str) else ""
    compared = require_compared(reader, whole, service.value, release.value if release else "", name)
    if name and name == compared.release:
        raise ToolError(f"Release {one_line(name)} is on both sides. Name another release, or pass base=before.")
    if isinstance(baseline, str):
        return compared
    if service not in baseline:
        raise ToolError("`base` names another service. Only compare takes two services.")
    before = replace(compared.whole, matchers=baseline)
    return replace(compared, baseline=selector_text(baseline), baseline_name="", before=before)
