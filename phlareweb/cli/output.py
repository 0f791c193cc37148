"""Formats command output as tables or JSON."""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click

from phlareweb.host.output_files import write_output

#: Control and bidirectional characters that JSON leaves unescaped but terminals interpret.
_ACTING = re.compile(r"[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")


def table(head: Sequence[str], rows: Sequence[Sequence[str]], right: Sequence[int] = ()) -> str:
    """Return an aligned table with control characters escaped. The columns in ``right`` are right-aligned."""
    lines = [list(head), *[[printable(cell) for cell in row] for row in rows]]
    widths = [max(len(line[column]) for line in lines) for column in range(len(head))]
    shown = []
    for line in lines:
        cells = [
            cell.rjust(width) if column in right else cell.ljust(width)
            for column, (cell, width) in enumerate(zip(line, widths, strict=True))
        ]
        shown.append("  ".join(cells).rstrip())
    return "\n".join(shown)


def printable(text: str, keep: str = "") -> str:
    """Escape the non-printable characters of untrusted text, except the characters in ``keep``."""
    return "".join(
        character if character.isprintable() or character in keep else _escaped(ord(character)) for character in text
    )


def _escaped(code: int) -> str:
    """Return the escape sequence of a code point. Surrogate escapes (invalid UTF-8) are shown as the original byte."""
    byte = code - 0xDC00 if 0xDC80 <= code <= 0xDCFF else code
    return f"\\x{byte:02x}" if byte < 0x100 else f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


def save(path: Path, content: bytes, format_name: str) -> None:
    """Write an output file. Raises ``click.ClickException``."""
    try:
        write_output(path, content, format_name)
    except OSError as error:
        raise unwritable(path, error) from error


def unwritable(path: Path, error: OSError) -> click.ClickException:
    """Return the error of a command that cannot write its output file."""
    return click.ClickException(f"{printable(str(path))} cannot be written: {error.strerror}.")


def print_json(document: Any, indent: int | None = 2) -> None:
    """Print a document as JSON."""
    click.echo(json_text(document, indent))


def json_text(document: Any, indent: int | None = 2) -> str:
    """Serialize a document as JSON, escaping the characters that a terminal would interpret."""
    text = json.dumps(document, ensure_ascii=False, indent=indent)
    return _ACTING.sub(lambda match: f"\\u{ord(match[0]):04x}", text)
