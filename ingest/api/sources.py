"""Reports to clients which sources are missing from a query result."""

from typing import Any

from ingest.querier.types import SourceReport, UnavailableError

#: Maximum number of sources listed in a header or message. The rest are only counted.
_MAX_NAMED = 20
#: Maximum length of one source's reason in an error message.
_MAX_REASON_CHARS = 200


def check_complete(sources: SourceReport, accepts_partial: bool = False) -> None:
    """Raise UnavailableError if acknowledged data may be missing from a result.

    A client cannot distinguish a partial total from a complete one. With ``accepts_partial``, raise only if no source
    responded at all.
    """
    if sources.complete:
        return
    missing = {source.name for source in sources.missing}
    if accepts_partial and not missing.issuperset(sources.asked):
        return
    raise UnavailableError(gap_sentence(sources))


def gap_sentence(sources: SourceReport) -> str:
    """Return a message that lists the missing sources and their reasons."""
    named = ", ".join(f"{source.name} ({source.reason[:_MAX_REASON_CHARS]})" for source in sources.missing[:_MAX_NAMED])
    more = f" and {len(sources.missing) - _MAX_NAMED} more" if len(sources.missing) > _MAX_NAMED else ""
    return f"Part of the result is missing: {named}{more}."


def source_headers(sources: SourceReport) -> list[tuple[str, str]]:
    """Return headers that describe the query's sources, for response formats that have no field for them.

    ``Phlare-Complete`` is ``true`` if no acknowledged data can be missing. A result can be complete although a source
    is missing, if another replica responded. ``Phlare-Sources-Missing`` has the form ``name=reason, ...``.
    """
    headers = [("Phlare-Complete", "true" if sources.complete else "false")]
    if sources.resolution_ms:
        headers.append(("Phlare-Resolution-Ms", str(sources.resolution_ms)))
    if sources.approximate or sources.has_merged_senders:
        headers.append(("Phlare-Approximate", "true"))
    if sources.missing:
        named = [f"{_token(source.name)}={_token(source.reason)}" for source in sources.missing[:_MAX_NAMED]]
        if len(sources.missing) > _MAX_NAMED:
            named.append(f"and_{len(sources.missing) - _MAX_NAMED}_more=")
        headers.append(("Phlare-Sources-Missing", ", ".join(named)))
    return headers


def source_document(sources: SourceReport) -> dict[str, Any]:
    """Return the ``sources`` object of a REST response."""
    return {
        "asked": list(sources.asked),
        "missing": [{"name": source.name, "reason": source.reason} for source in sources.missing],
        "complete": sources.complete,
        "resolution_ms": sources.resolution_ms,
        "approximate": sources.approximate or sources.has_merged_senders,
        **({"has_merged_senders": True} if sources.has_merged_senders else {}),
    }


def _token(text: str) -> str:
    """Sanitize ``text`` for a header by replacing separators and forbidden characters with underscores."""
    return "".join(char if 32 < ord(char) < 127 and char not in ",=" else "_" for char in text)[:120]
