"""Typed decoding of untrusted JSON, with errors that name the field."""

import re

import msgspec

from ingest.profiles.formats.errors import malformed

_SHOWN_CHARS = 200
#: Matches a surrogate pair, an escaped backslash, or (in group 1) a lone surrogate, which is invalid.
_ESCAPES = re.compile(
    rb"\\u[dD][89abAB][0-9a-fA-F]{2}\\u[dD][c-fC-F][0-9a-fA-F]{2}|\\\\|(\\u[dD][89a-fA-F][0-9a-fA-F]{2})"
)


def decode_json[Shape](data: bytes, shape: type[Shape]) -> Shape:
    """Decode ``data`` as the type ``shape``.

    Raises ConversionError if the JSON is invalid, is nested too deeply or does not match the type.
    """
    try:
        return msgspec.json.decode(data, type=shape)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise malformed(f"the JSON cannot be read: {fault_of(data, error)}") from None
    except RecursionError:
        raise malformed("the JSON is nested too deep") from None


def closed_array(data: bytes) -> bytes:
    """Append the closing bracket to an unterminated JSON array of objects. The trace event format allows
    omitting it.
    """
    body = data.rstrip().removesuffix(b"]").rstrip().removesuffix(b",").rstrip()
    return body + b"]" if body.endswith(b"}") else data


def fault_of(data: bytes, error: Exception) -> str:
    """Describe a JSON decoding error. Lone surrogates get a custom message, because the parser's message is
    misleading.
    """
    half = next((found for found in _ESCAPES.finditer(data) if found[1]), None)
    if half is None or isinstance(error, msgspec.ValidationError):
        return str(error)[:_SHOWN_CHARS]
    return f"{half[1].decode()} at byte {half.start()} is half of a surrogate pair, which is not a valid character"
