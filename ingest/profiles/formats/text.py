"""Bytes of text files as UTF-8, whatever an editor, a shell or a spreadsheet made of them.

The rule, for every format of text:

- A byte-order mark says the encoding and is no part of the text. If every second byte is 0, it is UTF-16 without one.
- Anything else is UTF-8. A few broken characters, as tools leave them that cut names at a length, are written as their
  bytes: ``<D0>``. Names that differ stay different.
- Text with many broken characters is in another encoding. Nothing in it says in which, so files are refused; what
  agents send is kept, with the bytes in place of the characters.
- Of rules and other settings no byte is guessed: one that is no UTF-8 refuses them.

Lines end with a line feed, whatever they ended with; a carriage return may stand before it.
"""

from __future__ import annotations

import codecs
import re

from ingest.profiles.formats.errors import malformed
from ingest.profiles.reasons import Reason, Rejection

#: Marks and their encodings. That of UTF-32 begins with that of UTF-16.
_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_UNMARKED = ((re.compile(rb"(?:[\t -~]\x00){4}"), "utf-16-le"), (re.compile(rb"(?:\x00[\t -~]){4}"), "utf-16-be"))

#: How much of a file is looked at to tell text from anything else.
LOOKED_AT_BYTES = 1 << 16
_CONTROL = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]")

#: What ``surrogateescape`` makes of bytes that are no UTF-8.
_ESCAPED = 0xDC00
_BROKEN = re.compile("[\udc80-\udcff]")
_BROKEN_CHARACTER = re.compile("[\udc80-\udcff]+")
_WHOLE = re.compile("[^\x00-\x7f\udc80-\udcff]")
#: Fewer whole characters that are not ASCII for each broken one are those of another encoding.
_WHOLE_PER_BROKEN = 4
_PIECE_BYTES = 1 << 20


def is_text(data: bytes) -> bool:
    """Return whether the beginning of a file is text, without bytes that only binary formats have."""
    return not _CONTROL.search(data[:LOOKED_AT_BYTES])


def utf8_file(data: bytes) -> bytes:
    """Return a text file as UTF-8 without a mark, any other file as it is; refuses text in an unknown encoding."""
    encoding, text = _encoding_of(data)
    return _utf8(text, encoding, reject_others=True) if encoding or is_text(text) else text


def utf8_body(data: bytes) -> bytes:
    """Return text that an agent sent as UTF-8 without a mark, whatever its encoding."""
    encoding, text = _encoding_of(data)
    return _utf8(text, encoding, reject_others=False)


def settings_text(data: bytes) -> str | Rejection:
    """Return a file of rules or other settings as text, whatever its mark says."""
    encoding, text = _encoding_of(data)
    try:
        return text.decode(encoding or "utf-8")
    except UnicodeError as error:
        at = error.start if isinstance(error, UnicodeDecodeError) else 0
        if encoding:
            return Rejection(Reason.BAD_REQUEST, f"The text begins as {encoding} and is damaged at byte {at}.")
        return Rejection(Reason.BAD_REQUEST, f"The text {_not_utf8(text.count(10, 0, at) + 1, text[at])}.")


def settings_argument(text: str) -> str | Rejection:
    """Return the same for a text of the command line or the environment, where Python escapes what is no UTF-8."""
    broken = _BROKEN.search(text)
    if broken is None:
        return text.removeprefix("\ufeff")
    line = text.count("\n", 0, broken.start()) + 1
    return Rejection(Reason.BAD_REQUEST, f"The text {_not_utf8(line, ord(broken[0]) - _ESCAPED)}.")


def name_of(data: bytes) -> str:
    """Return a name inside a binary format."""
    return _BROKEN.sub(_as_byte, data.decode("utf-8", "surrogateescape"))


def _encoding_of(data: bytes) -> tuple[str, bytes]:
    """Return the encoding, empty for UTF-8 and what is no text, and the text without its mark."""
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            return "" if encoding == "utf-8" else encoding, data[len(mark) :]
    return next((encoding for begin, encoding in _UNMARKED if begin.match(data)), ""), data


def _utf8(text: bytes, encoding: str, *, reject_others: bool) -> bytes:
    if encoding:
        text = _decoded(text, encoding)
    elif not _is_utf8(text):
        text = _mended(text, reject_others=reject_others)
    return text if b"\n" in text else text.replace(b"\r", b"\n")


def _decoded(text: bytes, encoding: str) -> bytes:
    try:
        return text.decode(encoding).encode()
    except UnicodeError as error:
        place = f" at byte {error.start}" if isinstance(error, UnicodeDecodeError) else ""
        raise malformed(f"the file begins as {encoding[:6].upper()} does and is damaged{place}") from None


def _is_utf8(text: bytes) -> bool:
    if text.isascii():
        return True
    # In pieces: a string takes up to four times the bytes.
    decoder = codecs.getincrementaldecoder("utf-8")()
    try:
        for start in range(0, len(text), _PIECE_BYTES):
            decoder.decode(text[start : start + _PIECE_BYTES], start + _PIECE_BYTES >= len(text))
    except UnicodeDecodeError:
        return False
    return True


def _mended(text: bytes, *, reject_others: bool) -> bytes:
    decoded = text.decode("utf-8", "surrogateescape")
    broken = [found.start() for found in _BROKEN_CHARACTER.finditer(decoded)]
    if reject_others and len(broken) * _WHOLE_PER_BROKEN > sum(1 for _ in _WHOLE.finditer(decoded)):
        line, byte = decoded.count("\n", 0, broken[0]) + 1, ord(decoded[broken[0]]) - _ESCAPED
        raise malformed(f"the text {_not_utf8(line, byte)}")
    return _BROKEN.sub(_as_byte, decoded).encode()


def _not_utf8(line: int, byte: int) -> str:
    return (
        f"is not UTF-8 (line {line} has the byte {byte:02X}), and nothing in it says what it is; save it as UTF-8, for "
        "a file from Windows by iconv -f CP1252 -t UTF-8"
    )


def _as_byte(broken: re.Match[str]) -> str:
    return f"<{ord(broken[0]) - _ESCAPED:02X}>"
