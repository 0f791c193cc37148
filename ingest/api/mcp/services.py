"""The ``list_services`` tool: lists services, their profile types, and the labels that are useful for comparisons."""

from collections import defaultdict
from typing import Annotated, Final

from django.conf import settings
from msgspec import Meta

from ingest.api.mcp.arguments import Caller, RangeArguments, complete, format_time, range_ms, short_type, span
from ingest.api.mcp.text import TextBuilder, one_line
from ingest.insights.service_stats.services import read_services
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader
from phlareweb.common.profiles.profile_type import ProfileType
from phlareweb.common.text.units import counted

#: Maximum number of values listed per label.
_VALUES: Final = 6


class ListServices(RangeArguments):
    """The arguments of ``list_services``."""

    contains: Annotated[str, Meta(description="Only services with this text in their name.")] = ""


def list_services(caller: Caller, args: ListServices) -> TextBuilder:
    """Return a line for each service with data in the range."""
    start_ms, end_ms = range_ms(args.start, args.until, caller.now_ns)
    everything = Selection(caller.tenants, (), None, start_ms, end_ms)
    reader = get_page_reader(caller.tenants)
    last_ms = {service.name: service.end_ms for service in read_services(reader, reader.bounded(everything), False)}
    complete(reader.log.result(None))
    names = (LABEL_SERVICE_NAME, LABEL_PROFILE_TYPE, *settings.INGEST.rollup_labels)
    found: dict[str, dict[str, set[str]]] = defaultdict(lambda: defaultdict(set))
    for series in complete(reader.querier.series(everything, names)):
        labels = dict(series)
        service = labels.pop(LABEL_SERVICE_NAME, "")
        for name, value in labels.items():
            found[service][name].add(value)
    wanted = sorted(name for name in last_ms if args.contains.lower() in name.lower())
    report = TextBuilder(caller.link("explore", from_=start_ms, until=everything.until_ms))
    between = span(start_ms, everything.until_ms)
    if not wanted:
        which = f" with {one_line(args.contains)!r} in its name" if args.contains else ""
        report.add(f"No service{which} has data from {between}. Call why_no_data to find out why.")
        return report
    report.add(f"{counted(len(wanted), 'service')} with data from {between}:")
    for service in wanted:
        last = format_time(last_ms[service])
        report.add(f"- {one_line(service)}: {_types(found[service].pop(LABEL_PROFILE_TYPE, set()))}; last data {last}")
        if labels_of := [_label(name, values) for name, values in sorted(found[service].items())]:
            report.add(f"  labels: {'; '.join(labels_of)}")
    return report


def _types(ids: set[str]) -> str:
    types = [
        profile_type for profile_type in map(parse_profile_type, sorted(ids)) if isinstance(profile_type, ProfileType)
    ]
    return ", ".join(map(short_type, types))


def _label(name: str, values: set[str]) -> str:
    listed = ", ".join(map(one_line, sorted(values)[:_VALUES]))
    return f"{one_line(name)}={listed}" + (f" and {len(values) - _VALUES} more" if len(values) > _VALUES else "")
