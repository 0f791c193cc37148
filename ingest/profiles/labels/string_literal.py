"""String literals of selectors and PromQL: double or single quotes with Go's escape sequences, or raw backticks."""

import re

QUOTES = ('"', "'", "`")

_UNESCAPED = re.compile(r"""[^\\"'\n]*""")
_SIMPLE_ESCAPES = {"a": 7, "b": 8, "f": 12, "n": 10, "r": 13, "t": 9, "v": 11, "\\": 92}
_HEX_ESCAPES = {"x": 2, "u": 4, "U": 8}


class TextSyntaxError(Exception):
    """A syntax error at the index ``at`` of a text."""

    def __init__(self, at: int, message: str) -> None:
        super().__init__(message)
        self.at = at


def read_string(text: str, start: int, *, allows_newline: bool = False) -> tuple[str, int]:
    """Return the value of the literal whose opening quote is at ``start``, and the index after its closing quote.

    Raises TextSyntaxError.
    """
    quote, at = text[start], start + 1
    if quote == "`":
        end = text.find("`", at)
        if end < 0:
            raise TextSyntaxError(start, "the string is not closed, expected `")
        return _decode(start, text[at:end].encode("utf-8", "surrogatepass")), end + 1
    value = bytearray()
    while (run := _UNESCAPED.match(text, at)) and (char := text[run.end() : run.end() + 1]):
        value += run[0].encode("utf-8", "surrogatepass")
        if char == quote:
            return _decode(start, bytes(value)), run.end() + 1
        if char == "\n" and not allows_newline:
            break
        part, at = _read_escape(text, run.end(), quote) if char == "\\" else (char.encode(), run.end() + 1)
        value += part
    place = "" if allows_newline else " on its line"
    raise TextSyntaxError(start, f"the string is not closed{place}, expected {quote}")


def _read_escape(text: str, start: int, quote: str) -> tuple[bytes, int]:
    """Return the value of the escape sequence whose backslash is at ``start``, and the index after it."""
    char = text[start + 1 : start + 2]
    if char in _SIMPLE_ESCAPES:
        return bytes([_SIMPLE_ESCAPES[char]]), start + 2
    if char == quote:
        return quote.encode(), start + 2
    if char in _HEX_ESCAPES:
        code, end = _read_digits(text, start, start + 2, _HEX_ESCAPES[char], 16)
        if char == "x":
            return bytes([code]), end
        if code > 0x10FFFF or 0xD800 <= code <= 0xDFFF:
            raise TextSyntaxError(start, "the escape sequence is not a Unicode character")
        return chr(code).encode(), end
    if char and char in "01234567":
        code, end = _read_digits(text, start, start + 1, 3, 8)
        if code > 255:
            raise TextSyntaxError(start, "an octal escape sequence must be at most \\377")
        return bytes([code]), end
    raise TextSyntaxError(
        start, f"unknown escape sequence, expected one of \\a \\b \\f \\n \\r \\t \\v \\\\ \\{quote} \\x \\u \\U \\000"
    )


def _read_digits(text: str, start: int, first: int, count: int, base: int) -> tuple[int, int]:
    """Parse exactly ``count`` digits from the index ``first``, in the escape sequence that begins at ``start``."""
    digits = text[first : first + count]
    allowed = "01234567" if base == 8 else "0123456789abcdefABCDEF"
    if len(digits) < count or any(digit not in allowed for digit in digits):
        raise TextSyntaxError(start, f"the escape sequence needs {count} digits of base {base}")
    return int(digits, base), first + count


def _decode(start: int, value: bytes) -> str:
    r"""Decode a literal's value. ``\x`` and octal escapes can produce invalid UTF-8, which is a syntax error."""
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise TextSyntaxError(start, "the string is not valid UTF-8") from None
