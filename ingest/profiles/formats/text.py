"""Normalizes text files to UTF-8, whichever editor, shell or spreadsheet wrote them.

The same rules apply to all text formats:

- A byte order mark (BOM) determines the encoding and is removed. Without a BOM, text in which every second byte is 0 is
  UTF-16.
- Anything else is UTF-8. A few invalid bytes, as left by tools that truncate names, are written in hex (``<D0>``), so
  that distinct names stay distinct.
- Text with many invalid bytes is in another, unknown encoding. An uploaded file with such text is rejected. If an agent
  sends such text, it is accepted and the invalid bytes are written in hex.
- Rules and other settings are decoded strictly: a single invalid byte is an error.

Lines in the result end with LF or CRLF. Text that has only CR line endings is converted to LF.
"""

from __future__ import annotations

import codecs
import re

from ingest.profiles.formats.errors import malformed
from ingest.profiles.reasons import Reason, Rejection

#: BOMs and their encodings. UTF-32 is listed first, because the UTF-16 BOM is a prefix of the UTF-32 BOM.
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_UNMARKED = ((re.compile(rb"(?:[\t -~]\x00){4}"), "utf-16-le"), (re.compile(rb"(?:\x00[\t -~]){4}"), "utf-16-be"))

#: How many leading bytes are checked to distinguish text from binary data.
SNIFF_BYTES = 1 << 16
_CONTROL = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")

#: The base of the code points to which ``surrogateescape`` maps invalid bytes.
_ESCAPED = 0xDC00
#: For ``str.translate``, which runs no Python code per byte. ASCII is listed because a missing key is slower.
_HEX_ESCAPES = {byte: chr(byte) for byte in range(128)} | {_ESCAPED + byte: f"<{byte:02X}>" for byte in range(128, 256)}
_BROKEN = re.compile("[\udc80-\udcff]")
_BROKEN_CHARACTER = re.compile("[\udc80-\udcff]+")
_WHOLE = re.compile("[^\x00-\x7f\udc80-\udcff]")
#: Text is assumed to be in another encoding if it has fewer than this many valid non-ASCII characters per invalid
#: character.
_WHOLE_PER_BROKEN = 4
_PIECE_BYTES = 1 << 20


def is_text(data: bytes) -> bool:
    """Return whether a file looks like text, that is, its beginning has no control bytes that indicate a
    binary format.
    """
    return not _CONTROL.search(data[:SNIFF_BYTES])


def utf8_file(data: bytes) -> bytes:
    """Return a text file as UTF-8 without BOM, and a binary file unchanged. Raises ConversionError for unknown
    encodings.
    """
    encoding, text = _encoding_of(data)
    return _utf8(text, encoding, reject_others=True) if encoding or is_text(text) else text


def utf8_body(data: bytes) -> bytes:
    """Return text from an agent as UTF-8 without BOM. Invalid UTF-8 is escaped, not rejected."""
    encoding, text = _encoding_of(data)
    return _utf8(text, encoding, reject_others=False)


def settings_text(data: bytes) -> str | Rejection:
    """Strictly decode a rules or settings file, honouring its BOM."""
    encoding, text = _encoding_of(data)
    try:
        return text.decode(encoding or "utf-8")
    except UnicodeError as error:
        at = error.start if isinstance(error, UnicodeDecodeError) else 0
        if encoding:
            return Rejection(Reason.BAD_REQUEST, f"The text looks like {encoding} but is invalid at byte {at}.")
        return Rejection(Reason.BAD_REQUEST, f"The text {_not_utf8(text.count(10, 0, at) + 1, text[at])}.")


def settings_argument(text: str) -> str | Rejection:
    """Like :func:`settings_text`, for a command-line argument or an environment variable.

    In these strings, Python represents invalid bytes as surrogate escapes.
    """
    broken = _BROKEN.search(text)
    if broken is None:
        return text.removeprefix("\ufeff")
    line = text.count("\n", 0, broken.start()) + 1
    return Rejection(Reason.BAD_REQUEST, f"The text {_not_utf8(line, ord(broken[0]) - _ESCAPED)}.")


def name_of(data: bytes) -> str:
    """Decode a name from a binary format, writing invalid bytes in hex."""
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        return data.decode("utf-8", "surrogateescape").translate(_HEX_ESCAPES)


def _encoding_of(data: bytes) -> tuple[str, bytes]:
    """Return the encoding (empty for UTF-8 or binary data) and the data without its BOM."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return "" if encoding == "utf-8" else encoding, data[len(mark) :]
    return next((encoding for begin, encoding in _UNMARKED if begin.match(data)), ""), data


def _utf8(text: bytes, encoding: str, *, reject_others: bool) -> bytes:
    if encoding:
        text = _transcode(text, encoding)
    elif not _is_utf8(text):
        text = _escape_invalid(text, reject_others=reject_others)
    return text if b"\n" in text else text.replace(b"\r", b"\n")


def _transcode(text: bytes, encoding: str) -> bytes:
    try:
        return text.decode(encoding).encode()
    except UnicodeError as error:
        position = f" at byte {error.start}" if isinstance(error, UnicodeDecodeError) else ""
        raise malformed(f"the file looks like {encoding[:6].upper()} but is damaged{position}") from None


def _is_utf8(text: bytes) -> bool:
    if text.isascii():
        return True
    # Decode in chunks, because a str can take four times the memory of its bytes.
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        for start in range(0, len(text), _PIECE_BYTES):
            decoder.decode(text[start : start + _PIECE_BYTES], start + _PIECE_BYTES >= len(text))
    except UnicodeDecodeError:
        return False
    return True


def _escape_invalid(text: bytes, *, reject_others: bool) -> bytes:
    decoded = text.decode("utf-8", "surrogateescape")
    broken = [found.start() for found in _BROKEN_CHARACTER.finditer(decoded)]
    if reject_others and len(broken) * _WHOLE_PER_BROKEN > sum(1 for _ in _WHOLE.finditer(decoded)):
        line, byte = decoded.count("\n", 0, broken[0]) + 1, ord(decoded[broken[0]]) - _ESCAPED
        raise malformed(f"the text {_not_utf8(line, byte)}")
    # Most of a large text is valid, and searching it is faster than translating it.
    return _BROKEN.sub(lambda found: _HEX_ESCAPES[ord(found[0])], decoded).encode()


def _not_utf8(line: int, byte: int) -> str:
    return (
        f"is not UTF-8 (line {line} has the byte {byte:02X}) and does not declare its encoding; save it as "
        "UTF-8. To convert a file from Windows, use iconv -f CP1252 -t UTF-8"
    )
