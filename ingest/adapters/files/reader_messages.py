"""The protocol between a web process and its file reader subprocesses.

Values are encoded as MessagePack, and their types come from the annotations of the called function. A call has three
parts: the function name, the arguments other than the file, and the file. A response has two parts: a
:class:`Rejection` and a result, one of which is None. Each part is prefixed with its length in 8 bytes.
"""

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
    """Read the next length-prefixed part of a message. Raises EOFError if the peer has closed the stream."""
    header = stream.read(_LENGTH_BYTES)
    length = int.from_bytes(header, "little")
    part = stream.read(length) if len(header) == _LENGTH_BYTES else b""
    if len(header) < _LENGTH_BYTES or len(part) < length:
        raise EOFError
    return part


def encode(value: object) -> bytes:
    """Encode a value, which may contain NumPy arrays."""
    return msgspec.msgpack.encode(value, enc_hook=_from_array)


def decode_arguments(function: Callable[..., Any], data: bytes) -> tuple[Any, ...]:
    """Decode the arguments of `function`, other than the file."""
    arguments: tuple[Any, ...] = _types(function)[0].decode(data)
    return arguments


def decode_response(function: Callable[..., Any], data: bytes) -> Any:
    """Decode the result of a call that was not rejected."""
    return _types(function)[1].decode(data)


@cache
def _types(function: Callable[..., Any]) -> tuple[msgspec.msgpack.Decoder[Any], msgspec.msgpack.Decoder[Any]]:
    hints = get_type_hints(function)
    (result_type,) = [hint for hint in get_args(hints.pop("return")) if hint is not Rejection]
    _, *arguments = hints.values()
    # The type checker cannot follow types that are built at run time.
    arguments_type: Any = tuple[tuple(arguments)]  # type: ignore[misc]
    return tuple(msgspec.msgpack.Decoder(hint, dec_hook=_to_array) for hint in (arguments_type, result_type))  # type: ignore[return-value]


def _from_array(value: Any) -> Any:
    if not isinstance(value, np.ndarray):
        raise NotImplementedError(type(value).__name__)
    return value.dtype.str, value.shape, value.tobytes()


def _to_array(_type: type, value: Any) -> Any:
    kind, shape, content = value
    # Copy, because the kernels are compiled for writable arrays.
    return np.frombuffer(content, kind).reshape(shape).copy()
