"""Removes literals and comments from SQL statements.

Where the end of a literal depends on a server setting or an unknown dialect, the rest of the statement is dropped.

A program may paste a value into a statement without escaping it. A quote in that value turns the following values into
what looks like SQL. So a statement that failed, or whose quotes are in doubt, is cut at its first value.

Statements are normalised by a tokenizer per dialect that cuts the text when in doubt. An SQL parser would be a
dependency of the profiled program.
"""

from __future__ import annotations

import re
from functools import cache
from typing import Any

from phlareweb.agent.errors import is_own_error

MAX_STATEMENT_LENGTH = 600
#: Per process. Further statements are counted under :data:`OTHER_STATEMENTS`.
MAX_STATEMENTS = 1000
OTHER_STATEMENTS = "[other statements]"
#: Only the start of a longer text is read.
_MAX_TEXT_LENGTH = 16_384
_MAX_CACHED_CHARACTERS = 2_000_000

_WORD_START = r"(?<![\w$])"
_PREFIX = rf"(?:{_WORD_START}(?:[bnx]|u&|_\w+))?"
_VALUE = (
    rf"%[sbt]\b|%\(\w+\)[sbt]|\?\d*|(?<![\w:]):[a-z_]\w*+(?!['$])|{_WORD_START}"
    r"(?:[$.]?\d(?:e[-+]\d|[\w.])*|(?:true|false)\b)"
)
#: A string that ends at the same place whether or not a backslash is an escape character.
_SINGLE_QUOTED = r"'(?:[^'\\]|''|\\[^'])*+'"
_DOUBLE_QUOTED = _SINGLE_QUOTED.replace("'", '"')

#: The tokens of each dialect, in the order in which they are tried. ``quoted`` is a name or a string, depending on its
#: position. ``unsafe`` matches the start of a token whose end was not found.
_TOKENS = {
    "postgresql": {
        "name": r'"(?:[^"]|"")*+"',
        "literal": rf"{_WORD_START}e'(?:[^'\\]|''|\\.)*+'|{_PREFIX}{_SINGLE_QUOTED}"
        rf"|{_WORD_START}(?P<tag>\$(?!\d)\w*\$).*?(?-i:(?P=tag))|{_VALUE}",
        "comment": r"--[^\r\n]*|/\*(?:(?!/\*).)*?\*/",
        "unsafe": rf"""['"]|/\*|{_WORD_START}\$|\$\w*\$""",
    },
    "mysql": {
        "name": r"`[^`]*`",
        "literal": rf"{_PREFIX}(?:{_SINGLE_QUOTED}|{_DOUBLE_QUOTED})|{_VALUE}",
        "comment": r"(?:#|--(?![^\x00-\x20\x7f]))[^\n]*|/\*(?![!+]|m!).*?\*/",
        "unsafe": r"""['"`]|/\*|\$\w*\$""",
    },
    "sqlite": {
        "name": r"`[^`]*`|\[[^\]]*\]",
        "quoted": r'"(?:[^"]|"")*+"',
        "literal": rf"{_PREFIX}'(?:[^']|'')*+'|{_VALUE}",
        "comment": r"--[^\n]*|/\*.*?\*/",
        "unsafe": r"""['"`\[]|/\*""",
    },
}
_TOKENS["mariadb"] = _TOKENS["mysql"]
_TOKENS_OF_OTHER_DIALECTS = {"quoted": r'"\w+"(?!")', "literal": _VALUE, "unsafe": r"""['"`$#]|/[*/]|--"""}

_BEFORE_NAME = r"(?i)(?:\.|\b(?:(?<!distinct )from|join|into|update|set|table|as) )\Z"
#: How correct SQL goes on after a string. A quote inside a value is followed by the rest of that value instead.
_AFTER_STRING = (
    r"(?i)\s*+(?:\Z|[-+*/%,;:)\]=<>!|&~^]|(?<=\s)(?:and|or|not|is|in|as|at|on|to|for|from|where|group|order|having"
    r"|limit|offset|fetch|union|except|intersect|when|then|else|end|i?like|between|escape|collate|asc|desc|returning"
    r"|join|left|right|inner|cross|full|set|using|with|separator|year|month|day|hour|minute|second)(?=[\s(),;]|\Z))"
)
#: Where the first value begins, even if it has no quotes.
_FIRST_VALUE = r"(?i)\?|[=<>!]+|\b(?:values|in|i?like|between|limit|offset)\b"
#: What follows these words may be a password or a setting's value without quotes.
_BEFORE_BARE_VALUE = (
    r"(?i)(?:\A|;) ?(?:(?:set|pragma)\b ?+(?:(?:session|local|global|persist) )?+[\w.@\"`]*+"
    r"|(?!\(|(?:select|insert|update|delete|with|merge|replace)\b)[^;]*?"
    r"(?:\b(?:identified|set)|password|secret|token|credentials?|(?<!primary )(?<!foreign )key)\b)(?! ?\Z)"
)
#: Applied in this order to a statement that has no literals left.
_ROW_LOCK = r"(?i) for (?:no key )?(?:update|(?:key )?share)\b(?=[^()]{0,200}\Z)"
_SIMPLIFICATIONS = (
    (r"(?i)\b(savepoint) \S+", r"\1 ?"),  # generated names
    (r"([(\[,=<>] ?)[-+]\?", r"\1?"),
    (
        r"(?i)([(\[]) ?(?:\?(?:::[\w ]+)?|null|default)(?: ?, ?(?:\?(?:::[\w ]+)?|null|default))*+ ?(?=[)\]]|,?\Z)",
        r"\1?",
    ),
    (r"\(\?\)(?: ?, ?\(\?\))++", "(?)"),
    (r"(?i)( when [^?]{1,100}\?\)? then \?)\1++", r"\1"),  # bulk updates
    (r"(?i)\A(select [^,()]++), [^()]{60,}? (from) ", r"\1, ... \2 "),  # an ORM's columns would hide the condition
)


def normalise_statement(text: str, dialect: str, has_failed: bool = False) -> str:
    """Return a statement with ``?`` for each literal, parameter and list of them. ``...`` marks omitted text."""
    statement, is_complete, is_in_doubt = _without_literals(text[:_MAX_TEXT_LENGTH], dialect)
    is_cut = not is_complete or len(text) > _MAX_TEXT_LENGTH
    ends = [re.search(_BEFORE_BARE_VALUE, statement)]
    if has_failed or is_in_doubt:
        ends.append(re.search(_FIRST_VALUE, statement))
    if (end := min((match.end() for match in ends if match), default=len(statement))) < len(statement):
        statement, is_cut = statement[:end].rstrip(), True
    for pattern, replacement in _SIMPLIFICATIONS:
        statement = re.sub(pattern, replacement, statement)
    if len(statement) > MAX_STATEMENT_LENGTH:
        statement = _without_columns(statement)
    if is_cut or len(statement) > MAX_STATEMENT_LENGTH:
        lock = re.search(_ROW_LOCK, statement)
        body, ending = (statement[: lock.start()], f" ...{lock[0]}") if lock and not is_cut else (statement, " ...")
        return f"{body[: MAX_STATEMENT_LENGTH - len(ending)]}{ending}".lstrip()
    return statement


def _without_columns(statement: str) -> str:
    """Return a SELECT statement without its columns, and any other statement unchanged."""
    verb, depth = statement.partition(" ")[0], 0
    for token in re.finditer(r"(?i)[()]| from ", statement) if verb.lower() == "select" else ():
        if token[0] in "()":
            depth += 1 if token[0] == "(" else -1
        elif not depth:
            return f"{verb} ...{statement[token.start() :]}"
    return statement


def _without_literals(text: str, dialect: str) -> tuple[str, bool, bool]:
    """Return the statement, whether it was read to its end, and whether its quotes are in doubt."""
    statement, position, is_in_doubt = "", 0, False
    after_string = re.compile(_AFTER_STRING)
    for token in _tokenizer(dialect).finditer(text):
        statement += text[position : token.start()]
        kind, position = token.lastgroup, token.end()
        if kind == "unsafe":
            return statement.strip(), False, True
        if kind == "quoted" and (text.startswith(".", position) or re.search(_BEFORE_NAME, statement[-20:])):
            kind = "name"
        if kind in ("comment", "space"):
            is_in_doubt |= kind == "comment" and token[0].count("'") % 2 == 1 and statement.rstrip().endswith("?")
            statement += "" if statement.endswith(" ") else " "
            continue
        if kind == "literal" and token[0].endswith(("'", '"')):
            is_in_doubt |= statement[-1:].isalnum() or not after_string.match(text, position)
        statement += token[0] if kind == "name" else "?"
    return (statement + text[position:]).strip(), True, is_in_doubt


@cache
def _tokenizer(dialect: str) -> re.Pattern[str]:
    tokens = {"space": r"\s+", **_TOKENS.get(dialect, _TOKENS_OF_OTHER_DIALECTS)}
    return re.compile("|".join(f"(?P<{kind}>{pattern})" for kind, pattern in tokens.items()), re.IGNORECASE | re.DOTALL)


class StatementCache:
    """Normalises each text once, and bounds the number of distinct statements."""

    def __init__(self) -> None:
        self._by_text: dict[tuple[str, str, bool], str] = {}
        self._statements: dict[str, str] = {}
        self._characters = 0

    def get(self, query: object, dialect: str, has_failed: bool = False) -> str | None:
        """Return the normalised statement, or None if the query is empty or its text cannot be read."""
        try:
            key = (query if type(query) is str else _text_of(query), dialect, has_failed)
            return self._by_text.get(key) or self._add(key) or None
        except Exception as error:  # the driver reports an invalid query itself
            if not is_own_error(error):
                raise
            return None

    def _add(self, key: tuple[str, str, bool]) -> str:
        statement = normalise_statement(*key)
        if len(self._statements) < MAX_STATEMENTS:
            self._statements.setdefault(statement, statement)
        statement = self._by_text[key] = self._statements.get(statement, OTHER_STATEMENTS)
        self._characters += len(key[0])
        if self._characters > _MAX_CACHED_CHARACTERS:
            self._by_text, self._characters = {}, 0
        return statement


def _text_of(query: Any) -> str:
    """Return the text of any query that a driver accepts, without reading the values that are composed into it."""
    if isinstance(query, str):
        return str.__str__(query)
    if isinstance(query, bytes):
        return query.decode()
    match type(query).__name__:
        case "Composed":
            return "".join(map(_text_of, query))
        case "Identifier" if hasattr(query, "strings"):  # psycopg2 would need a connection
            return ".".join('"{}"'.format(name.replace('"', '""')) for name in query.strings)
        case "SQL" | "Identifier":
            return query.as_string(None)
        case "Template":
            return "?".join(query.strings)
    return "?"
