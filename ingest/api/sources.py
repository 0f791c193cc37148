"""Tells clients which sources are missing from an answer."""

from __future__ import annotations

from typing import Any

from ingest.querier.types import SourceReport, UnavailableError

#: Sources named in a header or in a message; the count that follows covers the rest.
_MAX_NAMED = 20
#: Characters of the reason of one source that an error repeats.
_MAX_REASON_CHARS = 200


def check_complete(sources: SourceReport, accepts_partial: bool = False) -> None:
    """Raise UnavailableError for an answer from which something acknowledged can be missing: a total that lacks a part
    looks like any other.

    Who ``accepts_partial`` answers gets what there is, unless nobody answered at all.
    """
    if sources.complete:
        return
    silent = {one.name for one in sources.missing}
    if accepts_partial and not silent.issuperset(sources.asked):
        return
    raise UnavailableError(gap_sentence(sources))


def gap_sentence(sources: SourceReport) -> str:
    """Return which sources an incomplete answer lacks, and why."""
    named = ", ".join(f"{one.name} ({one.reason[:_MAX_REASON_CHARS]})" for one in sources.missing[:_MAX_NAMED])
    more = f" and {len(sources.missing) - _MAX_NAMED} more" if len(sources.missing) > _MAX_NAMED else ""
    return f"Part of the result is missing: {named}{more}."


def source_headers(sources: SourceReport) -> list[tuple[str, str]]:
    """Return the headers of a Connect answer, whose messages have no field for this.

    ``Phlare-Complete`` is ``true`` when nothing acknowledged can be missing; a source may be missing and the answer
    still complete, when a replica answered in its place. ``Phlare-Sources-Missing`` is ``name=reason, ...``.
    """
    headers = [("Phlare-Complete", "true" if sources.complete else "false")]
    if sources.resolution_ms:
        headers.append(("Phlare-Resolution-Ms", str(sources.resolution_ms)))
    if sources.approximate:
        headers.append(("Phlare-Approximate", "true"))
    if sources.missing:
        named = [f"{_token(one.name)}={_token(one.reason)}" for one in sources.missing[:_MAX_NAMED]]
        if len(sources.missing) > _MAX_NAMED:
            named.append(f"and_{len(sources.missing) - _MAX_NAMED}_more=")
        headers.append(("Phlare-Sources-Missing", ", ".join(named)))
    return headers


def source_document(sources: SourceReport) -> dict[str, Any]:
    """Return the ``sources`` object of a REST answer."""
    return {
        "asked": list(sources.asked),
        "missing": [{"name": one.name, "reason": one.reason} for one in sources.missing],
        "complete": sources.complete,
        "resolution_ms": sources.resolution_ms,
        "approximate": sources.approximate,
    }


def _token(text: str) -> str:
    """Return ``text`` fit for a header: what separates, and what HTTP forbids, becomes an underscore."""
    return "".join(char if 32 < ord(char) < 127 and char not in ",=" else "_" for char in text)[:120]
