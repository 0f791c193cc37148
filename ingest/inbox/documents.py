"""Encodes inbox rows as JSON documents, and explains them to users.

A document has the keys below, and readers ignore unknown keys. ``v`` is 1.

| key | value |
| --- | --- |
| ``verdict``, ``reason`` | enum values; the reason is empty on success |
| ``message`` | the error message for the sender, if the push was rejected or failed |
| ``suspects`` | list of :class:`~ingest.profiles.suspects.Suspect` values |
| ``dropped`` | counts of what was dropped from the last profile, by reason |
| ``limit`` | name of the limit that was hit, if any |
| ``at_ms`` | time of the last push, Unix milliseconds |
| ``door``, ``client``, ``version``, ``user_agent`` | the endpoint and the client |
| ``service_name``, ``profile``, ``labels`` | name of the service and of the profile, and the labels of the series |
| ``language`` | the program's language, if known |
| ``body_bytes``, ``raw_bytes`` | size of the last request, and of the last profile uncompressed |
| ``samples``, ``series`` | numbers stored from the last profile |
| ``skew_ms`` | arrival time minus the profile's timestamp; absent if the profile was rejected |
"""

from typing import Any

import msgspec
import xxhash

from ingest.inbox.types import Cause, LatestPush
from ingest.profiles.pprof.language import Language
from ingest.profiles.reasons import Reason
from ingest.profiles.suspects import Suspect

VERSION = 1
#: Maximum size of a document. Labels are dropped first to make it fit.
MAX_DOCUMENT_BYTES = 2048
#: Maximum length of the error message.
MAX_MESSAGE_CHARS = 300

#: The tenant setting that corresponds to each rejection or truncation reason.
LIMIT_OF: dict[str, str] = {
    Reason.RATE_LIMITED: "ingestion_rate_bytes_per_second",
    Reason.NOT_IN_INGESTION_WINDOW: "reject_older_than",
    Reason.MAX_LABEL_NAMES_PER_SERIES: "max_label_names_per_series",
    Reason.LABEL_NAME_TOO_LONG: "max_label_name_length",
    Reason.LABEL_VALUE_TOO_LONG: "max_label_value_length",
    Reason.SERIES_LIMIT: "max_global_series_per_tenant",
    Reason.SAMPLES_LIMIT: "max_profile_stacktrace_samples",
    Reason.PROFILE_SIZE_LIMIT: "max_profile_size_bytes",
    Reason.SAMPLE_LABELS_LIMIT: "max_profile_stacktrace_sample_labels",
    Reason.BODY_SIZE_LIMIT_EXCEEDED: "ingestion_body_limit_bytes",
    Reason.BODY_TOO_LARGE: "ingestion_body_limit_bytes",
    Reason.DECOMPRESSED_TOO_LARGE: "max_decompression_ratio",
    Reason.LABEL_GROUPS_LIMIT: "max_label_groups_per_profile",
    Reason.OUT_OF_ORDER: "out_of_order_window",
    "truncated_stacks": "max_profile_stacktrace_depth",
    "truncated_strings": "max_profile_symbol_value_length",
}

#: Explanations of suspects and drop reasons, which have no message in the document.
WORDS: dict[str, str] = {
    Suspect.NO_SAMPLES: "The profile has no samples: the profiler was not running, or had nothing to report.",
    Suspect.ALL_ZERO: "All values are zero, so nothing was stored. Idle processes send such profiles.",
    Suspect.NO_SYMBOLS: "No frame has a function name: the binary was stripped, or symbols were not resolved.",
    Suspect.TIME_1970: "The profile's time is in 1970: seconds or milliseconds were sent instead of nanoseconds.",
    Suspect.NO_DURATION: "The profile has no duration, so values cannot be shown per second.",
    Suspect.CLOCK_SKEW: (
        "The profile's timestamp is far from its arrival time: the sender's clock is wrong, or the profile "
        "is old. To see the profile, query a range that includes its timestamp."
    ),
    "truncated_stacks": "Stacks deeper than the limit have the frame [truncated] in place of their middle.",
    "truncated_strings": "Names longer than the limit were truncated by removing their beginning.",
    "negative_samples": "Samples with a negative value were dropped.",
    "negative_values": "Negative values were stored as zero; the other values of the affected samples are unchanged.",
    "damaged_texts": "Text that is not UTF-8 was stored with a replacement character for each invalid sequence.",
    "samples_with_unknown_location": "Samples that refer to missing locations were dropped.",
    "zero_samples": "Samples without a value were dropped.",
    Reason.DROPPED_BY_RELABEL_RULES: "A relabelling rule dropped the profile, or some of its label sets.",
    Reason.EMPTY_PROFILE: "After invalid and dropped samples were removed, nothing remained to be stored.",
}


def row_key(cause: Cause) -> str:
    """Return the key of a row within its tenant: 16 hexadecimal digits."""
    parts = (
        cause.endpoint,
        cause.user_agent,
        sorted(cause.labels),
        cause.verdict,
        cause.reason,
        cause.suspects,
        sorted(cause.dropped),
    )
    return xxhash.xxh3_64_hexdigest(repr(parts).encode("utf-8", "surrogatepass"))


def encode_document(cause: Cause, latest: LatestPush) -> bytes:
    """Encode a row as a JSON document of at most MAX_DOCUMENT_BYTES."""
    item = latest.item
    labels = dict(sorted(cause.labels))
    client, version = _client(cause.user_agent, labels)
    document: dict[str, Any] = {
        "v": VERSION,
        "verdict": cause.verdict.value,
        "reason": cause.reason.value if cause.reason is not None else "",
        "message": item.message[:MAX_MESSAGE_CHARS],
        "suspects": [suspect.value for suspect in cause.suspects],
        "dropped": dict(item.dropped),
        "limit": _limit(cause),
        "at_ms": latest.at_ms,
        "door": cause.endpoint,
        "client": client,
        "version": version,
        "user_agent": cause.user_agent,
        "service_name": labels.get("service_name", ""),
        "profile": labels.get("__name__", ""),
        "labels": labels,
        "language": item.language.value if item.language is not Language.UNKNOWN else "",
        "body_bytes": latest.body_bytes,
        "raw_bytes": item.raw_bytes,
        "samples": item.samples,
        "series": item.series_count,
    }
    if item.time_ns:
        document["skew_ms"] = latest.at_ms - item.time_ns // 1_000_000
    encoded = _encode(document)
    while len(encoded) > MAX_DOCUMENT_BYTES and labels:
        labels.popitem()
        encoded = _encode(document)
    if len(encoded) > MAX_DOCUMENT_BYTES:
        encoded = _encode({**document, "message": item.message[:100], "user_agent": "", "client": client[:20]})
    return encoded


def decode_document(data: bytes) -> dict[str, Any] | None:
    """Decode a document. Return None if it is invalid or has an unknown version."""
    try:
        found = msgspec.json.decode(data)
    except msgspec.DecodeError:
        return None
    return found if isinstance(found, dict) and found.get("v") == VERSION else None


def words_of(document: dict[str, Any]) -> list[str]:
    """Return the messages that explain a row to the user, most important first."""
    words = [document["message"]] if document["message"] else []
    reason = document["reason"]
    keys = [reason] if not words and reason in WORDS and not document["suspects"] else []
    keys += document["suspects"]
    keys += [name for name in document["dropped"] if name in WORDS and name != reason and name != "zero_samples"]
    return words + [WORDS[name] for name in keys if name in WORDS]


def _client(user_agent: str, labels: dict[str, str]) -> tuple[str, str]:
    """Return the client's name and version from the SDK labels, the user agent or ``pyroscope_spy``, in that order."""
    if name := labels.get("otel.scope.name"):
        return name, labels.get("otel.scope.version", "")
    if user_agent:
        product, _, version = user_agent.split(" ", 1)[0].partition("/")
        return product, version
    return labels.get("pyroscope_spy", ""), ""


def limiting_reason(cause: Cause) -> Reason | None:
    """Return the reason by which ``LIMIT_OF`` finds the limit that a push has reached."""
    if cause.reason is Reason.BODY_TOO_LARGE and cause.endpoint == "rest":  # such a body is one file, not many profiles
        return Reason.PROFILE_SIZE_LIMIT
    return cause.reason


def _limit(cause: Cause) -> str:
    if (reason := limiting_reason(cause)) is not None:
        return LIMIT_OF.get(reason, "")
    return next((LIMIT_OF[name] for name in cause.dropped if name in LIMIT_OF), "")


def _encode(document: dict[str, Any]) -> bytes:
    try:
        return msgspec.json.encode(document)
    except UnicodeEncodeError:  # lone surrogates represent invalid UTF-8 bytes
        return msgspec.json.encode(_printable(document))


def _printable(value: Any) -> Any:
    match value:
        case str():
            return value.encode("utf-8", "backslashreplace").decode()
        case dict():
            return {_printable(key): _printable(item) for key, item in value.items()}
    return value
