"""Parses the query parameters of an ``/ingest`` request, and determines the format of its body."""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum

from ingest.profiles.formats.app_name import AppName, parse_app_name
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.units import no_time, parse_time_ns

DEFAULT_SAMPLE_RATE = 100
#: A higher rate would give a period of 0 ns.
_MAX_SAMPLE_RATE = 1_000_000_000
_UNKNOWN_SPY = "unknown"


class BodyFormat(StrEnum):
    """The formats that ``/ingest`` reads."""

    TRIE = "trie"
    TREE = "tree"
    LINES = "lines"
    JFR = "jfr"
    PPROF = "pprof"
    SPEEDSCOPE = "speedscope"
    FORM = "form"  #: a multipart form with a pprof
    GROUPS = "groups"  #: folded stacks with counts


@dataclass(frozen=True, slots=True)
class IngestParameters:
    """The query parameters of a request."""

    app: AppName
    from_ns: int
    until_ns: int
    sample_rate: int  #: samples per second; with 0, counts are not converted to time
    spy_name: str
    units: str = ""  #: of the values in formats that do not state it
    aggregation_type: str = ""  #: as sent; has no effect
    has_sample_rate: bool = False  #: the client specified the rate


def parse_parameters(query: Mapping[str, str], now_ns: int) -> IngestParameters | Rejection:
    """Parse the parameters. An invalid name or time is rejected; an invalid sample rate falls back to the default."""
    app = parse_app_name(query.get("name", ""))
    if isinstance(app, Rejection):
        return app
    timestamps_ns = {}
    for edge in ("from", "until"):
        text = query.get(edge, "")
        timestamp_ns = parse_time_ns(text, now_ns) if text.strip() else now_ns
        if timestamp_ns is None:
            return Rejection(Reason.BAD_REQUEST, f"{edge}: {no_time(text)}")
        timestamps_ns[edge] = timestamp_ns
    sample_rate = _sample_rate(query.get("sampleRate", ""))
    return IngestParameters(
        app=app,
        from_ns=timestamps_ns["from"],
        until_ns=timestamps_ns["until"],
        sample_rate=DEFAULT_SAMPLE_RATE if sample_rate is None else sample_rate,
        spy_name=query.get("spyName", "") or _UNKNOWN_SPY,
        units=query.get("units", "") or "samples",
        aggregation_type=query.get("aggregationType", "") or "sum",
        has_sample_rate=sample_rate is not None,
    )


def format_of(named: str, content_type: str) -> BodyFormat:
    """Return the format of a body. The first matching rule wins, and an unknown format name in ``named`` is ignored."""
    if named == "trie" or content_type == "binary/octet-stream+trie":
        return BodyFormat.TRIE
    if named == "tree" or content_type == "binary/octet-stream+tree":
        return BodyFormat.TREE
    if named in ("lines", "jfr", "pprof", "speedscope"):
        return BodyFormat(named)
    return BodyFormat.FORM if "multipart/form-data" in content_type else BodyFormat.GROUPS


def _sample_rate(text: str) -> int | None:
    """Parse a sample rate, or return None if it is not a number."""
    text = text.strip()
    readable = text.isascii() and text.isdigit() and len(text) <= len(str(_MAX_SAMPLE_RATE))
    return min(int(text), _MAX_SAMPLE_RATE) if readable else None
