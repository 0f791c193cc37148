"""What a service calls, and what calls it. All figures are measured by the caller."""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, replace

from ingest.insights.process_state.reader import ProcessStateReader
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, label_value
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_types import OUTGOING_CALLS, OUTGOING_DURATION, OUTGOING_ERRORS


@dataclass(frozen=True, slots=True)
class Dependency:
    """The calls of one service to one destination."""

    caller: str
    destination: str
    calls: int
    duration_ns: int
    failures: int


def read_callees(reader: ProcessStateReader, sel: Selection) -> list[Dependency]:
    """Return the outgoing calls of the selected services, those with the most time first."""
    types = OUTGOING_CALLS, OUTGOING_DURATION, OUTGOING_ERRORS
    totals: dict[tuple[str, str], list[int]] = defaultdict(lambda: [0, 0, 0])
    for column, rows in enumerate(reader.rows(sel, types, (LABEL_SERVICE_NAME,), sel.end_ms - sel.start_ms + 1)):
        for row in rows:
            totals[label_value(row.labels, LABEL_SERVICE_NAME), row.leaf][column] += row.total
    dependencies = (Dependency(*key, *values) for key, values in totals.items() if values[0])
    return sorted(dependencies, key=lambda dependency: -dependency.duration_ns)


def read_callers(
    reader: ProcessStateReader, sel: Selection, service: str, links: Mapping[str, str]
) -> list[Dependency]:
    """Return the calls of all services to ``service`` in a selection's range. ``links`` names the destinations."""
    if service not in links.values():
        return []
    every = read_callees(reader, replace(sel, matchers=()))
    return [dependency for dependency in every if links.get(dependency.destination) == service]
