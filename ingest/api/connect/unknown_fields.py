"""Handles the unknown fields and enum names of query requests.

As in Pyroscope, they are ignored, so that newer clients work. There are two exceptions. An unknown filter is rejected,
because the client would take unfiltered values for filtered ones. An unknown result format gets ``unimplemented``,
which makes clients try another format.
"""

from collections.abc import Iterator
from itertools import islice
from typing import Any, NamedTuple

import msgspec
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from ingest.api.http.ignored import ignored_header
from ingest.api.proto import querier_pb2
from ingest.api.rpc.codec import Codec
from ingest.api.rpc.errors import ConnectError, invalid
from ingest.profiles.reasons import ConnectCode

_MAX_SHOWN_CHARS = 64
#: Bounds the work for a binary message, whose unknown fields take two bytes each.
_MAX_UNKNOWN_NUMBERS = 16
_STACK_SELECTOR = "stackTraceSelector"
_FILTER_SUFFIXES = ("selector", "filter", "matchers")
_EMPTY: tuple[object, ...] = ("", "{}", [], {})
_FORMATS = querier_pb2.ProfileFormat.DESCRIPTOR


class _Unknown(NamedTuple):
    """An unknown field, or a field with an unknown enum value."""

    parent: Descriptor
    path: tuple[str, ...]  #: JSON names; the field number for an unknown binary field
    value: object

    @property
    def name(self) -> str:
        return ".".join(self.path)

    @property
    def is_filter(self) -> bool:
        """Whether the field would select among the samples that the method adds up."""
        is_named_filter = self.path[-1].lower().endswith(_FILTER_SUFFIXES) and self.value not in _EMPTY
        return _STACK_SELECTOR in self.path[:-1] or (is_named_filter and "label_selector" in self.parent.fields_by_name)

    @property
    def is_format(self) -> bool:
        """Whether the value is a result format that this version does not have."""
        has_formats = "format" in self.parent.fields_by_name or self.parent is querier_pb2.DiffRequest.DESCRIPTOR
        known = (*_FORMATS.values_by_name, *_FORMATS.values_by_number)
        return has_formats and self.path[-1] == "format" and self.value not in known


def check_unknown_fields(message: Message, codec: Codec, body: bytes) -> tuple[tuple[str, str], ...]:
    """Return the header that names what is ignored.

    Raises ConnectError for an unknown filter, result format or enum number.
    """
    found = list(_in_message(message, ()))
    if codec is Codec.JSON:
        found += _in_json(msgspec.json.decode(body), message.DESCRIPTOR, ())
    if field := next((unknown for unknown in found if unknown.is_format), None):
        text = f"{field.name} {repr(field.value)[:_MAX_SHOWN_CHARS]} is not implemented. Omit it to get a flame graph."
        raise ConnectError(ConnectCode.UNIMPLEMENTED, text)
    if field := next((unknown for unknown in found if unknown.is_filter), None):
        raise invalid(f"This method cannot filter by {field.name[:_MAX_SHOWN_CHARS]!r}. Remove it from the request.")
    return ignored_header(unknown.name for unknown in found)


def _in_message(message: Message, path: tuple[str, ...]) -> Iterator[_Unknown]:
    for unknown in islice(UnknownFieldSet(message), _MAX_UNKNOWN_NUMBERS):
        yield _Unknown(message.DESCRIPTOR, (*path, str(unknown.field_number)), None)
    for field, value in message.ListFields():
        for item in value if field.is_repeated else (value,):
            if field.message_type is not None:
                yield from _in_message(item, (*path, field.json_name))
            elif field.enum_type is not None and item not in field.enum_type.values_by_number:
                if field.enum_type is not _FORMATS:
                    known = ", ".join(field.enum_type.values_by_name)
                    raise invalid(f"{field.name} {item} is not known. Use one of {known}.")
                yield _Unknown(message.DESCRIPTOR, (*path, field.json_name), item)


def _in_json(document: dict[str, Any], descriptor: Descriptor, path: tuple[str, ...]) -> Iterator[_Unknown]:
    """Search a JSON object that :func:`~ingest.api.rpc.codec.decode` has accepted. ``null`` means not set."""
    fields = {name: field for field in descriptor.fields for name in (field.name, field.json_name)}
    for name, value in document.items():
        if value is None:
            continue
        if (field := fields.get(name)) is None:
            yield _Unknown(descriptor, (*path, name), value)
            continue
        for item in value if field.is_repeated else (value,):
            if field.message_type is not None and isinstance(item, dict):
                yield from _in_json(item, field.message_type, (*path, field.json_name))
            elif field.enum_type is not None and _is_name(item) and item not in field.enum_type.values_by_name:
                yield _Unknown(descriptor, (*path, field.json_name), item)


def _is_name(value: object) -> bool:
    """Return whether a JSON enum value is given by name, as opposed to a quoted or unquoted number."""
    return isinstance(value, str) and not value.isdecimal()
