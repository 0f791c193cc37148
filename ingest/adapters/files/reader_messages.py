"""Messages between a web process and the processes that read files for it: MessagePack, typed by the called function.

A call is three parts: the name of a function, what it takes beside the file, and the file. An answer is two: what was
returned, and the :class:`Rejection` returned in its place. Each part follows its length in 8 bytes.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import IO, Any, get_args, get_type_hints

import msgspec
import numpy as np

from ingest.profiles.reasons import Rejection

_LENGTH_BYTES = 8


def send(stream: IO[bytes], *parts: bytes) -> None:
    """Write the parts of a message."""
    for part in parts:
        stream.write(len(part).to_bytes(_LENGTH_BYTES, "little"))
        stream.write(part)
    stream.flush()


def receive(stream: IO[bytes]) -> bytes:
    """Return the next part; raises EOFError when the other end is gone."""
    header = stream.read(_LENGTH_BYTES)
    length = int.from_bytes(header, "little")
    part = stream.read(length) if len(header) == _LENGTH_BYTES else b""
    if len(header) < _LENGTH_BYTES or len(part) < length:
        raise EOFError
    return part


def encode(value: object) -> bytes:
    """Return a value of the types that the functions know."""
    return msgspec.msgpack.encode(value, enc_hook=_from_array)


def decode_arguments(function: Callable[..., Any], data: bytes) -> tuple[Any, ...]:
    """Return the arguments of a function beside the file."""
    arguments: tuple[Any, ...] = _types(function)[0].decode(data)
    return arguments


def decode_response(function: Callable[..., Any], data: bytes) -> Any:
    """Return the result of a function that did not refuse."""
    return _types(function)[1].decode(data)


@cache
def _types(function: Callable[..., Any]) -> tuple[msgspec.msgpack.Decoder[Any], msgspec.msgpack.Decoder[Any]]:
    hints = get_type_hints(function)
    (answer,) = [one for one in get_args(hints.pop("return")) if one is not Rejection]
    _, *arguments = hints.values()
    # What only exists at run time is no type to a type checker.
    taken: Any = tuple[tuple(arguments)]  # type: ignore[misc]
    return tuple(msgspec.msgpack.Decoder(one, dec_hook=_to_array) for one in (taken, answer))  # type: ignore[return-value]


def _from_array(value: Any) -> Any:
    if not isinstance(value, np.ndarray):
        raise NotImplementedError(type(value).__name__)
    return value.dtype.str, value.shape, value.tobytes()


def _to_array(_type: type, value: Any) -> Any:
    kind, shape, content = value
    # A copy, because kernels are compiled for arrays that can be written.
    return np.frombuffer(content, kind).reshape(shape).copy()
