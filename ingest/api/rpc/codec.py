"""The two codecs of the Connect protocol: binary protobuf and canonical protobuf JSON."""

from dataclasses import dataclass
from enum import StrEnum
from functools import lru_cache
from typing import Protocol

import msgspec
from google.protobuf import json_format
from google.protobuf.descriptor import Descriptor
from google.protobuf.message import DecodeError, Message

from ingest.api.rpc.errors import invalid, rejection_error
from ingest.profiles.budget import MAX_ITEMS, check_json_values, too_many_items

#: Maximum nesting of JSON messages. The deepest request has four levels.
_MAX_JSON_DEPTH = 32


class Codec(StrEnum):
    """A codec. Its value is the content type that selects it."""

    PROTO = "application/proto"
    JSON = "application/json"


#: The ``Accept-Post`` header of a 415 response.
ACCEPT_POST = "application/json, application/proto"


@lru_cache(maxsize=64)
def codec_of(content_type: str) -> Codec | None:
    """Return the codec a ``Content-Type`` header selects; the body is never sniffed."""
    kind, _, parameters = content_type.partition(";")
    kind = kind.strip().lower()
    if kind == Codec.PROTO:
        return Codec.PROTO
    if kind != Codec.JSON:
        return None
    charset = parameters.replace(" ", "").replace('"', "").lower()
    return None if charset.startswith("charset=") and charset not in ("charset=utf-8", "charset=utf8") else Codec.JSON


def decode[MessageT: Message](
    codec: Codec, body: bytes, message_type: type[MessageT], max_items: int = MAX_ITEMS
) -> MessageT:
    """Decode a request. Raises ``invalid_argument`` if it is malformed or has a list longer than ``max_items``.

    With the binary codec, an empty body is a valid empty message. With JSON, an empty body is an error, because an
    empty message is written as ``{}``.
    """
    message = message_type()
    if codec is Codec.PROTO:
        try:
            message.ParseFromString(body)
        except DecodeError:
            raise invalid(f"The body is not a {message.DESCRIPTOR.full_name} message.") from None
        _check_lists(message, max_items)
        return message
    if not body:
        raise invalid("The JSON body is empty. To send an empty message, send {}.")
    if (rejection := check_json_values(body)) is not None:
        raise rejection_error(rejection)
    try:
        document = msgspec.json.decode(body)
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        raise invalid(f"The body is not JSON: {error}") from None
    try:
        misfit = _misfit(document, message.DESCRIPTOR, max_items)
    except RecursionError:
        raise invalid("The JSON is nested too deeply.") from None
    if misfit is not None:
        raise invalid(f"The JSON is not a valid {message.DESCRIPTOR.full_name}: {misfit}")
    try:
        json_format.ParseDict(document, message, ignore_unknown_fields=True, max_recursion_depth=_MAX_JSON_DEPTH)
    # The protobuf JSON parser leaks conversion errors, such as for a number out of range.
    except (
        json_format.Error, ValueError, TypeError, AttributeError, OverflowError, KeyError, RecursionError
    ) as error:  # fmt: skip
        raise invalid(f"The JSON is not a valid {message.DESCRIPTOR.full_name}: {_first_line(error)}") from None
    return message


class Body(Protocol):
    """A response body that can be serialized with either codec."""

    def proto(self) -> bytes: ...

    def json(self) -> bytes: ...


@dataclass(frozen=True, slots=True)
class MessageBody:
    """A response body that wraps a protobuf message."""

    message: Message

    def proto(self) -> bytes:
        """Serialize as binary protobuf."""
        encoded: bytes = self.message.SerializeToString()
        return encoded

    def json(self) -> bytes:
        """Return canonical JSON: 64-bit integers as strings, defaults left out, lowerCamel names."""
        return msgspec.json.encode(json_format.MessageToDict(self.message))


def encode(codec: Codec, body: Body) -> bytes:
    """Serialize a response body with ``codec``."""
    return body.proto() if codec is Codec.PROTO else body.json()


def _check_lists(message: Message, max_items: int) -> None:
    for field, value in message.ListFields():
        if field.is_repeated and len(value) > max_items:
            raise rejection_error(too_many_items(f"entries in {field.name}", max_items))
        for inner in value if field.is_repeated else (value,):
            if isinstance(inner, Message):
                _check_lists(inner, max_items)


def _misfit(document: object, descriptor: Descriptor, max_items: int) -> str | None:
    """Check a JSON value against the message's structure. Return a description of the mismatch, or None if it fits.

    This check is needed because the protobuf runtime ignores a string or list in place of an object, which would
    silently change the request. Unknown fields are not checked. Raises ``invalid_argument`` if a list is too long.
    """
    if not isinstance(document, dict):
        return f"{descriptor.name} must be an object"
    seen = set()
    for name, value in document.items():
        field = descriptor.fields_by_camelcase_name.get(name) or descriptor.fields_by_name.get(name)
        if field is None or value is None:
            continue
        if field.name in seen:
            return f"{name} occurs twice"
        seen.add(field.name)
        if field.is_repeated and not isinstance(value, list):
            return f"{name} must be a list"
        if field.is_repeated and len(value) > max_items:
            raise rejection_error(too_many_items(f"entries in {name}", max_items))
        if field.message_type is None:
            continue
        for item in value if field.is_repeated else (value,):
            misfit = _misfit(item, field.message_type, max_items)
            if misfit is not None:
                return misfit
    return None


def _first_line(error: Exception) -> str:
    return (str(error) or type(error).__name__).splitlines()[0][:300]
