"""Series labels: validation, the labels that the server adds, and derived forms.

Labels arrive as pairs in any order and are prepared and validated once. From then on they are a tuple sorted by unique
name (:data:`ingest.profiles.stacks.columns.Labels`). Python compares strings by code point, which matches UTF-8 byte
order.

There are three derived forms. The *placement string* is hashed with the tenant to choose ingesters. The *fingerprint*
is the 64-bit key of a series within a store. The *row labels* are the labels of a stored series; each sample type is
stored as a separate series.
"""

import string
from collections.abc import Iterable
from dataclasses import replace

import xxhash

from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.profiles.profile_type import SEPARATOR, profile_type_id

LABEL_NAME = "__name__"
LABEL_SERVICE_NAME = "service_name"
LABEL_PRIVATE_SERVICE_NAME = "__service_name__"
LABEL_TYPE = "__type__"
LABEL_UNIT = "__unit__"
LABEL_PERIOD_TYPE = "__period_type__"
LABEL_PERIOD_UNIT = "__period_unit__"
LABEL_PROFILE_TYPE = "__profile_type__"
LABEL_DELTA = "__delta__"
LABEL_ORDER = "__order__"
LABEL_SESSION_ID = "__session_id__"
#: Set on gauge profiles: the comma-separated names of the labels that came from samples rather than from the process.
LABEL_SAMPLE_LABELS = "__sample_labels__"
#: Marks a series that compaction has split off, see :mod:`ingest.storage.merge.regrouped`. Queries do not show it.
LABEL_RETENTION_RULE = "__retention_rule__"

DEFAULT_SERVICE_NAME = "unknown_service"

#: Labels that instruct the server and are never stored.
_DIRECTIVES = frozenset({LABEL_DELTA, LABEL_ORDER})

#: Labels of a row that only the server may set.
ROW_LABELS = frozenset(
    {LABEL_PRIVATE_SERVICE_NAME, LABEL_TYPE, LABEL_UNIT, LABEL_PERIOD_TYPE, LABEL_PERIOD_UNIT, LABEL_PROFILE_TYPE}
)

#: Looser limits that apply before relabelling. They bound the input of a tenant's rules.
_BEFORE_RULES = Limits(max_label_names_per_series=256, max_label_name_length=4096, max_label_value_length=1 << 16)

#: The name suffix of info metrics, whose value is always 1, and their maximum number of labels. Both are as in Mimir.
_INFO_SERIES = "_info"
_MAX_LABELS_OF_INFO = 80
#: Label value limit of info metrics. A value may be a Java command line including the class path.
_LONGEST_VALUE_OF_INFO = 64 << 10

# Maximum length of a label set and of a string quoted in a message, so that a rejection stays smaller than its request.
_MESSAGE_LABELS_CHARS = 1000
_MESSAGE_TEXT_CHARS = 200

_GO_ESCAPES = {
    "\a": r"\a", "\b": r"\b", "\f": r"\f", "\n": r"\n", "\r": r"\r", "\t": r"\t", "\v": r"\v", "\\": r"\\", '"': r"\"",
}  # fmt: skip


def sort_labels(pairs: Iterable[tuple[str, str]]) -> Labels:
    """Return the pairs sorted by name. The sort is stable, and duplicates are not removed."""
    return tuple(sorted(pairs, key=lambda pair: pair[0]))


def prepare_series_labels(pairs: Iterable[tuple[str, str]], limits: Limits) -> Labels | Rejection:
    """Return the series labels for the name-value pairs that a client sent, before relabelling.

    A missing ``service_name`` becomes ``unknown_service``. If the tenant sets ``max_sessions_per_series``,
    ``__session_id__`` is mapped to one of that many values. Without that limit, the session id is unchanged, and
    :func:`split_session` handles it later.

    The labels are fully validated unless the tenant has relabelling rules, which may repair invalid labels. With rules,
    the labels only need to be valid UTF-8, unique and within looser size limits.
    """
    prepared: list[tuple[str, str]] = []
    session: Labels = ()
    has_service_name = False
    for name, value in pairs:
        if name == LABEL_SESSION_ID and limits.max_sessions_per_series <= 0:
            session = ((name, _session_digest(value)),) if value else ()
            continue
        if name == LABEL_SESSION_ID:
            folded = _fold_session_id(value, limits.max_sessions_per_series)
            if folded is None:
                continue
            value = folded
        elif name == LABEL_SERVICE_NAME:
            has_service_name = True
        prepared.append((name, value))
    if not has_service_name:
        prepared.append((LABEL_SERVICE_NAME, DEFAULT_SERVICE_NAME))
    labels = sort_labels(prepared)
    if limits.ingestion_relabeling_rules:
        rejection = _check_number(labels, _BEFORE_RULES) or _check_each(labels, _BEFORE_RULES)
    else:
        rejection = validate_labels(without_directives(labels), limits)
    return rejection or (sort_labels((*labels, *session)) if session else labels)


def split_session(labels: Labels, limits: Limits) -> tuple[Labels, Labels]:
    """Split off the ``__session_id__`` label. Return the remaining labels and the session label.

    Only gauge profiles store the full session id. Their values are added up across processes, so the id is needed to
    distinguish processes whose other labels are equal. Relabelling rules and limits do not apply to the full session
    id. A session id that ``max_sessions_per_series`` has already reduced is not split off.
    """
    session = label_value(labels, LABEL_SESSION_ID) if limits.max_sessions_per_series <= 0 else ""
    if not session:
        return labels, ()
    return tuple([pair for pair in labels if pair[0] != LABEL_SESSION_ID]), ((LABEL_SESSION_ID, session),)


def without_directives(labels: Labels) -> Labels:
    """Remove the labels that are processing instructions for the server. These labels are never stored."""
    return tuple([pair for pair in labels if pair[0] not in _DIRECTIVES])


def validate_labels(labels: Labels, limits: Limits) -> Rejection | None:
    """Validate sorted labels. Return the first violation, or None.

    Lengths are measured in UTF-8 bytes. The message quotes the label set, truncated if it is very long.
    """
    return _check_number(labels, limits) or _check_required(labels) or _check_each(labels, limits)


def validate_metric_labels(labels: Labels, limits: Limits) -> Rejection | None:
    """Validate the sorted labels of a metric, which needs a name but no service. Return the first violation, or None.

    Info metrics such as ``target_info`` exist only for their labels, so they may have more labels and longer labels.
    """
    unnamed = None
    name = label_value(labels, LABEL_NAME)
    if name.endswith(_INFO_SERIES):
        limits = replace(
            limits,
            max_label_names_per_series=max(limits.max_label_names_per_series, _MAX_LABELS_OF_INFO),
            max_label_value_length=max(limits.max_label_value_length, _LONGEST_VALUE_OF_INFO),
        )
    if not name:
        unnamed = Rejection(Reason.INVALID_LABELS, f"series {describe_labels(labels)} has no metric name (__name__)")
    return _check_number(labels, limits) or unnamed or _check_each(labels, limits)


def _check_number(labels: Labels, limits: Limits) -> Rejection | None:
    """Reject a series that has no labels or too many labels."""
    if not labels:
        return Rejection(Reason.MISSING_LABELS, "the series has no labels")
    if len(labels) > limits.max_label_names_per_series:
        return Rejection(
            Reason.MAX_LABEL_NAMES_PER_SERIES,
            f"series {describe_labels(labels)} has {len(labels)} labels, "
            f"at most {limits.max_label_names_per_series} are allowed (max_label_names_per_series)",
        )
    return None


def _check_required(labels: Labels) -> Rejection | None:
    """Reject a series whose ``__name__`` or ``service_name`` is missing or invalid."""
    metric_name = label_value(labels, LABEL_NAME)
    if not metric_name or not _is_utf8(metric_name):
        return Rejection(
            Reason.INVALID_LABELS,
            f"series {describe_labels(labels)} needs a label __name__ that is not empty and valid UTF-8",
        )
    if SEPARATOR in metric_name:
        return Rejection(
            Reason.INVALID_LABELS,
            f"series {describe_labels(labels)} has a colon in __name__; colons are reserved for separating "
            "the parts of a profile type",
        )
    if not label_value(labels, LABEL_SERVICE_NAME):
        return Rejection(
            Reason.MISSING_LABELS, f"series {describe_labels(labels)} needs a label service_name that is not empty"
        )
    return None


def _check_each(labels: Labels, limits: Limits) -> Rejection | None:
    """Check each label for length, valid UTF-8 and uniqueness. Return the first violation, or None."""
    previous: str | None = None
    for name, value in labels:
        # A character takes at most 4 bytes, so most strings pass without being encoded.
        name_bytes = byte_length(name) if 4 * len(name) > limits.max_label_name_length else 0
        if name_bytes > limits.max_label_name_length:
            return Rejection(
                Reason.LABEL_NAME_TOO_LONG,
                f"series {describe_labels(labels)} has a label name of {name_bytes} bytes, at most "
                f"{limits.max_label_name_length} are allowed (max_label_name_length): {_clip(name)}",
            )
        value_bytes = byte_length(value) if 4 * len(value) > limits.max_label_value_length else 0
        if value_bytes > limits.max_label_value_length:
            return Rejection(
                Reason.LABEL_VALUE_TOO_LONG,
                f"series {describe_labels(labels)} has a value of {value_bytes} bytes for label {_clip(name)}, at most "
                f"{limits.max_label_value_length} are allowed (max_label_value_length): {_clip(value)}",
            )
        if not name or not _is_utf8(name):
            return Rejection(
                Reason.INVALID_LABELS,
                f"series {describe_labels(labels)} has a label name that is empty or not valid UTF-8: {_clip(name)}",
            )
        if not _is_utf8(value):
            return Rejection(
                Reason.INVALID_LABELS,
                f"series {describe_labels(labels)} has a value that is not valid UTF-8 for label {_clip(name)}",
            )
        if name == previous:
            return Rejection(
                Reason.DUPLICATE_LABEL_NAMES,
                f"series {describe_labels(labels)} has the label {_clip(name)} more than once",
            )
        previous = name
    return None


def label_value(labels: Labels, name: str) -> str:
    """Return the value of a label, or an empty string if it is missing."""
    for label_name, value in labels:
        if label_name == name:
            return value
    return ""


def with_sample_labels(series: Labels, sample: Labels) -> Labels:
    """Return the union of series and sample labels. Series labels take precedence."""
    if not sample:
        return series
    merged = dict(sample)
    merged.update(series)
    return tuple(sorted(merged.items()))


def row_labels(group_labels: Labels, sample_type: str, sample_unit: str, period_type: str, period_unit: str) -> Labels:
    """Return the labels of the stored series for one sample type of a profile.

    Adds ``__type__``, ``__unit__``, ``__profile_type__`` and ``__service_name__``, and also ``__period_type__`` and
    ``__period_unit__`` if there is a period type. Client labels with these names are replaced.
    """
    rows = {name: value for name, value in group_labels if name not in ROW_LABELS}
    metric_name = rows.get(LABEL_NAME, "")
    rows[LABEL_TYPE] = sample_type
    rows[LABEL_UNIT] = sample_unit
    if period_type:
        rows[LABEL_PERIOD_TYPE] = period_type
        rows[LABEL_PERIOD_UNIT] = period_unit
    rows[LABEL_PROFILE_TYPE] = profile_type_id(metric_name, sample_type, sample_unit, period_type, period_unit)
    rows[LABEL_PRIVATE_SERVICE_NAME] = rows.get(LABEL_SERVICE_NAME, "")
    return tuple(sorted(rows.items()))


def placement_string(labels: Labels) -> str:
    """Return ``{name="value", name2="value2"}``, which is hashed with the tenant to place a series on the ring.

    Label values are quoted as by Go's ``strconv.Quote``. Label names are not quoted.
    """
    return "{" + ", ".join([f"{name}={go_quote(value)}" for name, value in labels]) + "}"


def go_quote(text: str) -> str:
    """Return ``text`` as a Go string literal in double quotes; printable characters stay as they are."""
    if text.isprintable() and '"' not in text and "\\" not in text:
        return f'"{text}"'
    return '"' + "".join([_go_escape(char) for char in text]) + '"'


def _go_escape(char: str) -> str:
    """Escape one character for a Go string literal."""
    escaped = _GO_ESCAPES.get(char)
    if escaped is not None:
        return escaped
    if char.isprintable():
        return char
    code = ord(char)
    if code < 0x20 or code == 0x7F:
        return f"\\x{code:02x}"
    if 0xD800 <= code <= 0xDFFF:
        return r"\ufffd"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def fingerprint(labels: Labels) -> int:
    """Return the unsigned 64-bit xxHash of sorted labels, each encoded as ``name 0xff value 0xff``.

    The byte 0xff never occurs in UTF-8.
    """
    parts: list[bytes] = []
    for name, value in labels:
        parts += (name.encode(), b"\xff", value.encode(), b"\xff")
    return xxhash.xxh64_intdigest(b"".join(parts))


def describe_labels(labels: Labels) -> str:
    """Format labels for a message as ``{a="b", c="d"}``, truncated to 1000 characters."""
    shown: list[str] = []
    size = 0
    for name, value in labels:
        shown.append(f"{_clip(name)}={go_quote(value[:_MESSAGE_LABELS_CHARS])}")
        size += len(shown[-1])
        if size > _MESSAGE_LABELS_CHARS:
            break
    text = ", ".join(shown)
    if size > _MESSAGE_LABELS_CHARS:
        text = text[:_MESSAGE_LABELS_CHARS] + "..."
    return "{" + text + "}"


#: Precedes the labels in a rejection message.
SERIES_IS = "; the series is "


def about_series(why: Rejection, labels: Labels) -> Rejection:
    """Append the series to a rejection message, since a request may contain thousands of series."""
    return Rejection(why.reason, f"{why.message.rstrip('.')}{SERIES_IS}{describe_labels(labels)}.")


def _session_digest(value: str) -> str:
    """Return a session id as 16 hexadecimal digits. An id in any other form is hashed."""
    is_usual = len(value) == 16 and set(value) <= set(string.hexdigits)
    return value if is_usual else xxhash.xxh64_hexdigest(value.encode("utf-8", "surrogatepass"))


def _fold_session_id(value: str, max_sessions: int) -> str | None:
    """Return the session id to store, or None to drop the label.

    A session id is a little-endian 64-bit number in 16 hexadecimal digits. It is stored modulo ``max_sessions``, so
    that restarts reuse a bounded set of series.
    """
    if len(value) != 16:
        return None
    try:
        raw = bytes.fromhex(value)
    except ValueError:
        return None
    if len(raw) != 8:  # fromhex skips spaces
        return None
    session = int.from_bytes(raw, "little")
    return (session % max_sessions).to_bytes(8, "little").hex()


def _is_utf8(text: str) -> bool:
    """Return whether ``text`` can be encoded as UTF-8. Lone surrogates, which represent invalid input bytes, cannot."""
    if text.isascii():
        return True
    try:
        text.encode()
    except UnicodeEncodeError:
        return False
    return True


def byte_length(text: str) -> int:
    """Return the length of a string in UTF-8 bytes. A lone surrogate counts as three bytes."""
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogatepass"))


def _clip(text: str) -> str:
    """Truncate a string for a message, and escape any lone surrogates."""
    shown = text if len(text) <= _MESSAGE_TEXT_CHARS else text[:_MESSAGE_TEXT_CHARS] + "..."
    return shown if _is_utf8(shown) else shown.encode("utf-8", "backslashreplace").decode()
