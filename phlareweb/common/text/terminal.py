"""Makes text safe to print on a terminal."""

from __future__ import annotations

from collections.abc import Iterable


def printable_lines(lines: Iterable[str]) -> str:
    """Join lines for a terminal, with a space for each control character."""
    return "".join("".join(char if char.isprintable() else " " for char in line) + "\n" for line in lines)
