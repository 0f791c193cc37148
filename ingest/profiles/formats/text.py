"""Decodes text files, whichever editor or shell wrote them. No encoding is guessed.

Text is UTF-8, unless a byte order mark (BOM) says that it is UTF-16. In a profile, invalid bytes are written in hex
(``<D0>``): the kernel and other tools truncate names inside a character, and distinct names must stay distinct. In
rules and other settings, an invalid byte is an error.
"""

import codecs
import re
from typing import NamedTuple

from ingest.profiles.formats.errors import malformed
from ingest.profiles.reasons import Reason, Rejection

#: How many leading bytes are checked to distinguish text from binary data.
SNIFF_BYTES = 1 << 16
_CONTROL = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")
#: ASCII characters between zero bytes, which are valid UTF-8 but come from UTF-16 or UTF-32.
_WIDE_CHARACTERS = re.compile(rb"(?:\x00{1,3}[\t\n\r -~]){3}")
_WIDE_SNIFF_BYTES = 1 << 10
_IS_WIDE = "looks like UTF-32, or UTF-16 without a byte order mark; save it as UTF-8"

#: The base of the code points to which ``surrogateescape`` maps invalid bytes.
_ESCAPED = 0xDC00
#: For ``str.translate``, which runs no Python code per byte. ASCII is listed because a missing key is slower.
_HEX_ESCAPES = {byte: chr(byte) for byte in range(128)} | {_ESCAPED + byte: f"<{byte:02X}>" for byte in range(128, 256)}
_SAVE_AS_UTF8 = "save it as UTF-8. To convert a file from Windows, use iconv -f CP1252 -t UTF-8"


class Utf8Text(NamedTuple):
    """A decoded profile file."""

    data: bytes  #: valid UTF-8 without BOM, whose lines end with LF or CRLF
    notes: tuple[str, ...] = ()  #: for the user, if invalid bytes were written in hex


def is_text(data: bytes) -> bool:
    """Return whether the beginning of a file has none of the control bytes that indicate a binary format."""
    return not _CONTROL.search(data[:SNIFF_BYTES])


def utf8_file(data: bytes) -> Utf8Text:
    """Like :func:`utf8_text`, but return a binary file unchanged."""
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return utf8_text(data) if is_utf16 or is_text(data) else Utf8Text(data)


def utf8_text(data: bytes) -> Utf8Text:
    """Decode a profile in a text format. Raises ConversionError for damaged UTF-16 and for other wide encodings."""
    try:
        text = _decode(data, "surrogateescape")
    except UnicodeDecodeError as error:
        raise malformed(f"the file begins like UTF-16 but is damaged at byte {error.start}") from None
    notes: tuple[str, ...] = ()
    try:
        encoded = text.encode()
    except UnicodeEncodeError as error:
        line, byte = text.count("\n", 0, error.start) + 1, ord(text[error.start]) - _ESCAPED
        notes = (
            f"The file {_not_utf8(line, byte)}, so names show such bytes as <{byte:02X}>. If it is in another "
            f"encoding, {_SAVE_AS_UTF8}.",
        )
        encoded = text.translate(_HEX_ESCAPES).encode()
    reject_wide_text(encoded)
    return Utf8Text(encoded if b"\n" in encoded else encoded.replace(b"\r", b"\n"), notes)


def reject_wide_text(data: bytes) -> None:
    """Raise ConversionError if ``data`` is text in an encoding with zero bytes."""
    if _WIDE_CHARACTERS.search(data, 0, _WIDE_SNIFF_BYTES):
        raise malformed(f"the file {_IS_WIDE}")


def settings_text(data: bytes) -> str | Rejection:
    """Strictly decode a rules or settings file."""
    try:
        text = _decode(data, "strict")
    except UnicodeDecodeError as error:
        if error.encoding != "utf-8":
            return Rejection(Reason.BAD_REQUEST, f"The text begins like UTF-16 but is damaged at byte {error.start}.")
        line, byte = error.object.count(b"\n", 0, error.start) + 1, error.object[error.start]
        return Rejection(Reason.BAD_REQUEST, f"The text {_not_utf8(line, byte)}; {_SAVE_AS_UTF8}.")
    return Rejection(Reason.BAD_REQUEST, f"The text {_IS_WIDE}.") if "\0" in text else text


def settings_argument(text: str) -> str | Rejection:
    """Like :func:`settings_text`, for a command-line argument or an environment variable."""
    try:
        return settings_text(text.encode("utf-8", "surrogateescape"))
    except UnicodeEncodeError:
        return Rejection(Reason.BAD_REQUEST, "The text has half of a surrogate pair, so it is not UTF-8.")


def name_of(data: bytes) -> str:
    """Decode a name from a binary format, writing invalid bytes in hex."""
    name = data.decode("utf-8", "surrogateescape")
    return name if name.isascii() else name.translate(_HEX_ESCAPES)


def _decode(data: bytes, errors: str) -> str:
    is_utf16 = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    return data.decode("utf-16" if is_utf16 else "utf-8-sig", errors)


def _not_utf8(line: int, byte: int) -> str:
    return f"is not UTF-8 (line {line} has the byte {byte:02X})"
