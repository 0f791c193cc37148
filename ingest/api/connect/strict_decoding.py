"""Decodes query requests, and rejects unknown fields and enum values.

Protobuf skips unknown fields, and its JSON mapping also skips unknown enum names. An unknown field in a query is
usually a filter sent by a newer client. Ignoring the filter would return unfiltered data that the client believes to be
filtered.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import msgspec
from google.protobuf.descriptor import Descriptor, FieldDescriptor
from google.protobuf.message import Message
from google.protobuf.unknown_fields import UnknownFieldSet

from ingest.api.proto import querier_pb2
from ingest.api.rpc.codec import Codec, MessageT, decode
from ingest.api.rpc.errors import ConnectError, invalid
from ingest.profiles.reasons import ConnectCode

_MAX_SHOWN_CHARS = 64
#: Unknown fields that are tolerated, because scripts send the same JSON body to several methods. These fields do not
#: filter data, so ignoring them cannot change a result.
_HARMLESS = frozenset({"step", "maxNodes", "max_nodes"})


def decode_strictly(message_type: type[MessageT], codec: Codec, body: bytes) -> MessageT:
    """Decode a request. Raises ConnectError if the request has an unknown field or enum value.

    For an unknown result format the error code is ``unimplemented``, which makes clients try another format. In all
    other cases the code is ``invalid_argument``.
    """
    message = decode(codec, body, message_type)
    errors = list(_check_message(message))
    if codec is Codec.JSON:
        errors += _check_json(msgspec.json.decode(body), message.DESCRIPTOR)
    if errors:
        # A new format may come with new fields for its options.
        raise next((error for error in errors if error.code is ConnectCode.UNIMPLEMENTED), errors[0])
    return message


def _check_message(message: Message) -> Iterator[ConnectError]:
    for unknown in UnknownFieldSet(message):
        yield _unknown_field(message.DESCRIPTOR, f"number {unknown.field_number}")
        break
    for field, value in message.ListFields():
        for one in value if field.is_repeated else (value,):
            if field.message_type is not None:
                yield from _check_message(one)
            elif field.enum_type is not None and one not in field.enum_type.values_by_number:
                yield _unknown_value(field, one)


def _check_json(document: dict[str, Any], descriptor: Descriptor) -> Iterator[ConnectError]:
    """Check a JSON object that :func:`~ingest.api.rpc.codec.decode` has accepted. ``null`` means not set."""
    fields = {name: field for field in descriptor.fields for name in (field.name, field.json_name)}
    for name, value in document.items():
        if value is None or (name in _HARMLESS and name not in fields):
            continue
        if (field := fields.get(name)) is None:
            yield _unknown_field(descriptor, repr(name[:_MAX_SHOWN_CHARS]))
            continue
        for one in value if field.is_repeated else (value,):
            if field.message_type is not None and isinstance(one, dict):
                yield from _check_json(one, field.message_type)
            elif field.enum_type is not None and _is_name(one) and one not in field.enum_type.values_by_name:
                yield _unknown_value(field, repr(one[:_MAX_SHOWN_CHARS]))


def _is_name(value: object) -> bool:
    """Return whether a JSON enum value is given by name, as opposed to a quoted or unquoted number."""
    return isinstance(value, str) and not value.isdecimal()


def _unknown_field(descriptor: Descriptor, field: str) -> ConnectError:
    return invalid(f"{descriptor.name} has no field {field} in this version. Remove it from the request.")


def _unknown_value(field: FieldDescriptor, value: int | str) -> ConnectError:
    known = ", ".join(field.enum_type.values_by_name)
    message = f"{field.name} {value} is not known. Use one of {known}."
    is_format = field.enum_type is querier_pb2.ProfileFormat.DESCRIPTOR
    return ConnectError(ConnectCode.UNIMPLEMENTED, message) if is_format else invalid(message)
