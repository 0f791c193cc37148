"""Walks the statements of a Python syntax tree."""

from __future__ import annotations

import ast
from collections.abc import Iterator


def statements(node: ast.AST) -> Iterator[ast.AST]:
    """Yield all statements below a node. Skips expressions, which make up most of a tree and contain no statements."""
    for block in ("body", "orelse", "finalbody", "handlers", "cases"):
        for part in getattr(node, block, ()):
            yield part
            yield from statements(part)
