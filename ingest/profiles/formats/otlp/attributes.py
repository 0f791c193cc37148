"""Converts OpenTelemetry attributes to labels.

Strings, integers, booleans and single-element arrays of these become labels. Other values (floats, bytes, longer
arrays, maps) would have high cardinality or be unreadable, and are dropped. Attributes whose name starts with two
underscores are also dropped, because that prefix is reserved for the server.
"""

from collections.abc import Callable

from ingest.profiles.formats.message_fields import MalformedMessageError, walk
from ingest.profiles.pprof.varint_kernels import BYTES, VARINT
from ingest.profiles.reasons import Reason, Rejection

#: Maximum size of a resource or scope, whose attributes are parsed one by one in Python.
MAX_ATTRIBUTES_BYTES = 1 << 16

TextOf = Callable[[int], str]  #: looks up a dictionary string by index


def read_attributes(
    data: bytes, start: int, end: int, attributes_field: int, text_of: TextOf
) -> dict[str, str] | Rejection:
    """Convert a message's attributes to labels.

    The message is ``data[start:end]``, and ``attributes_field`` is the number of its repeated ``KeyValue`` field.
    """
    if end - start > MAX_ATTRIBUTES_BYTES:
        return Rejection(
            Reason.MALFORMED_PROFILE,
            f"A resource or scope has {end - start} bytes, at most {MAX_ATTRIBUTES_BYTES} are allowed.",
        )
    labels: dict[str, str] = {}
    try:
        for field, kind, first, last in walk(data, start, end):
            if field == attributes_field and kind == BYTES:
                key, value = _key_value(data, first, last, text_of)
                if is_label_name(key) and value:
                    labels.setdefault(key, value)
    except MalformedMessageError:
        return Rejection(Reason.MALFORMED_PROFILE, "The attributes of a resource or scope cannot be read.")
    return labels


def value_text(data: bytes, start: int, end: int, text_of: TextOf) -> str | None:
    """Return the ``AnyValue`` in ``data[start:end]`` as a label value, or None if it cannot be converted."""
    try:
        return _value(data, start, end, text_of)
    except MalformedMessageError:
        return None


def is_label_name(key: str) -> bool:
    """Return whether an attribute's key is a label name that senders may use."""
    return bool(key) and not key.startswith("__")


def _key_value(data: bytes, start: int, end: int, text_of: TextOf) -> tuple[str, str | None]:
    key, value = "", None
    for field, kind, first, last in walk(data, start, end):
        if field == 1 and kind == BYTES:
            key = data[first:last].decode("utf-8", "replace")
        elif field == 2 and kind == BYTES:
            value = _value(data, first, last, text_of)
        elif field == 3 and kind == VARINT and first:
            key = text_of(first)
    return key, value


def _value(data: bytes, start: int, end: int, text_of: TextOf, is_element: bool = False) -> str | None:
    text: str | None = None
    for field, kind, first, last in walk(data, start, end):
        if field == 1 and kind == BYTES:
            text = data[first:last].decode("utf-8", "replace")
        elif field == 2 and kind == VARINT:
            text = "true" if first else "false"
        elif field == 3 and kind == VARINT:
            text = str(first - (1 << 64) if first >> 63 else first)
        elif field == 5 and kind == BYTES and not is_element:
            text = _only_element(data, first, last, text_of)
        elif field == 8 and kind == VARINT:
            text = text_of(first)
        else:
            text = None
    return text


def _only_element(data: bytes, start: int, end: int, text_of: TextOf) -> str | None:
    elements = [(first, last) for field, kind, first, last in walk(data, start, end) if (field, kind) == (1, BYTES)]
    if len(elements) != 1:
        return None
    return _value(data, *elements[0], text_of, is_element=True)
