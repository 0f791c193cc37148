"""The ``list_services`` tool: lists services, their profile types, and the labels that are useful for comparisons."""

from __future__ import annotations

import re
from collections import defaultdict
from dataclasses import replace
from typing import Annotated, Final

from django.conf import settings
from msgspec import Meta

from ingest.api.mcp.arguments import Caller, RangeArguments, complete, format_time, range_ms, short_type, span
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import ProfileType, parse_profile_type
from ingest.profiles.labels.selector import make_matcher
from ingest.profiles.reasons import Rejection
from ingest.querier.types import Selection
from ingest.text.units import counted
from ingest.wiring import processes

#: Maximum number of values listed per label.
_VALUES: Final = 6
#: Number of steps used to find a service's latest data, and the minimum step.
_STEPS, _MIN_STEP_MS = 60, 60_000
#: A service counts as active if its latest profile is at most this old.
_CURRENT_MS: Final = 5 * 60_000


class ListServices(RangeArguments):
    """The arguments of ``list_services``."""

    contains: Annotated[str, Meta(description="Only services with this text in their name.")] = ""


def list_services(caller: Caller, args: ListServices) -> TextBuilder:
    """Return a line for each service with data in the range."""
    start_ms, end_ms = range_ms(args.start, args.until, caller.now_ns)
    everything = Selection(caller.tenants, (), None, start_ms, end_ms)
    querier = processes.get_querier()
    names = (LABEL_SERVICE_NAME, LABEL_PROFILE_TYPE, *settings.INGEST.rollup_labels)
    found: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for series in complete(querier.series(everything, names)):
        labels = dict(series)
        service = labels.pop(LABEL_SERVICE_NAME, "")
        for name, value in labels.items():
            found[service][name].add(value)
    wanted = sorted(name for name in found if args.contains.lower() in name.lower())
    report = TextBuilder(caller.link("explore", from_=start_ms, until=end_ms))
    if not wanted:
        which = f" with {one_line(args.contains)!r} in its name" if args.contains else ""
        report.add(f"No service{which} has data from {span(start_ms, end_ms)}. Call why_no_data to find out why.")
        return report
    last_ms = _last_data(everything, wanted)
    report.add(f"{counted(len(wanted), 'service')} with data from {span(start_ms, end_ms)}:")
    for service in wanted:
        last = format_time(last_ms.get(service, end_ms))
        report.add(f"- {one_line(service)}: {_types(found[service].pop(LABEL_PROFILE_TYPE, set()))}; last data {last}")
        if labels_of := [_label(name, values) for name, values in sorted(found[service].items())]:
            report.add(f"  labels: {'; '.join(labels_of)}")
    return report


def _last_data(everything: Selection, services: list[str]) -> dict[str, int]:
    """For each service that stopped sending before the end of the range, return the time of its last profile.

    A label lookup first excludes the services that are still active, because that is cheaper than reading their
    profiles.
    """
    querier = processes.get_querier()
    newest = replace(everything, start_ms=max(everything.start_ms, everything.end_ms - _CURRENT_MS))
    current = complete(querier.label_values(newest, LABEL_SERVICE_NAME))
    ended = sorted(set(services) - set(current))
    if not ended:
        return {}
    only_ended = make_matcher(LABEL_SERVICE_NAME, "=~", "|".join(map(re.escape, ended)))
    matchers = () if isinstance(only_ended, Rejection) else (only_ended,)  # too many services for one regex
    step_ms = max(_MIN_STEP_MS, (everything.end_ms - everything.start_ms) // _STEPS)
    selection = replace(everything, matchers=matchers)
    lines = complete(querier.select_series(selection, step_ms, (LABEL_SERVICE_NAME,), None, False))
    last = {dict(series.labels).get(LABEL_SERVICE_NAME, ""): series.timestamps_ms[-1] for series in lines}
    return {service: min(last.get(service, everything.start_ms), everything.end_ms) for service in ended}


def _types(ids: set[str]) -> str:
    types = [
        profile_type for profile_type in map(parse_profile_type, sorted(ids)) if isinstance(profile_type, ProfileType)
    ]
    return ", ".join(map(short_type, types))


def _label(name: str, values: set[str]) -> str:
    listed = ", ".join(map(one_line, sorted(values)[:_VALUES]))
    return f"{one_line(name)}={listed}" + (f" and {len(values) - _VALUES} more" if len(values) > _VALUES else "")
