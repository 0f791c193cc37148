"""Words the document of outcomes. The lines contain names from profiles, which the caller must escape."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from phlareweb.common.text.units import counted


def outcome_lines(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/outcomes``."""
    if not (document["handlers"] or document["servers"] or document["queues"]):
        yield "No outcomes were recorded in this time range. They need the profiler of phlareweb 0.12 or later."
    for row in document["handlers"]:
        yield f"{row['service']} {row['handler']['title']}: {_figures(row, 'call')}"
    for row in document["servers"]:
        yield f"{row['service']} -> {row['system']} {row['address']}: {_figures(row, 'attempt')}"
    for row in document["queues"]:
        delayed = f" ({row['delayed']} with a delay)" if row["delayed"] else ""
        # "0 run" would read as an outage, although another service runs them.
        parts = row["sent"] and f"{row['sent']} sent{delayed}", row["run"] and f"{row['run']} run"
        yield f"{row['service']} queue {row['queue']}: {', '.join(filter(None, parts))}"
    if document["is_truncated"]:
        yield "Rows with fewer errors are left out."


def _figures(row: Mapping[str, Any], noun: str) -> str:
    statuses = ", ".join(
        f"{outcome['count']} {outcome['status']} {outcome['reason']}".rstrip() for outcome in row["statuses"]
    )
    return f"{counted(row['count'], noun)}, {row['rejected']} rejected, {row['failed']} failed ({statuses})"
