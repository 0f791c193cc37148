"""Shortens SQL statements for findings and messages."""

import re
from typing import Final

_ELLIPSIS: Final = "\N{HORIZONTAL ELLIPSIS}"
#: Quoted names and parentheses, because a keyword within them belongs to no clause of the statement.
_TOKEN: Final = re.compile(r'"[^"]*"|`[^`]*`|[()]|\b(?:select|from|set|where)\b', re.IGNORECASE)
#: The keyword that ends each list of columns.
_LIST_ENDS: Final = {"select": "from", "set": "where"}
_LOCK: Final = re.compile(r" for (?:no key )?(?:update|(?:key )?share)\b(?=[^()]*\Z)", re.IGNORECASE)
_QUALIFIER: Final = re.compile(r'["`]\w+["`]\.(?=["`])')


def short_statement(statement: str, max_length: int = 80) -> str:
    """Return at most ``max_length`` characters. Columns are dropped first; the table and a row lock stay."""
    if len(statement) > max_length:
        statement = _QUALIFIER.sub("", _without_columns(statement))
    if len(statement) <= max_length:
        return statement
    lock = _LOCK.search(statement)
    body, ending = (statement[: lock.start()], lock[0]) if lock else (statement, "")
    if len(body + ending) > max_length:
        body = f"{body[: max_length - len(ending) - 2].rsplit(' ', 1)[0]} {_ELLIPSIS}"
    return body + ending


def _without_columns(statement: str) -> str:
    depth, opening = 0, None
    for token in _TOKEN.finditer(statement):
        word = token[0].lower()
        depth += {"(": 1, ")": -1}.get(word, 0)
        if depth:
            continue
        if opening is None and word in _LIST_ENDS:
            opening = token
        elif opening is not None and word == _LIST_ENDS[opening[0].lower()]:
            return f"{statement[: opening.end()]} {_ELLIPSIS} {statement[token.start() :]}"
    return statement
