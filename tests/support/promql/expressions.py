"""Generates PromQL: valid expressions, and texts that are one typing error away from them."""

from __future__ import annotations

import re
from random import Random

from ingest.promql.nodes import Signature, ValueType
from ingest.promql.signatures import AGGREGATIONS, FUNCTIONS

_NUMBERS = ("0", "1", "2.5", ".5", "1e3", "1E-2", "0x1f", "010", "Inf", "nan", "5m", "1h30m")
_STRINGS = ('"a"', "'b'", "`c\\d`", r'"\"#(\n"', r"'it\'s'", '"é😀"', '"$1"', '"(.*)"')
_NAMES = ("x", "job:x:sum", ":x", "sum", "offset", "fill", "start")
_MATCHERS = ('a="1"', "pod!='2'", r'a=~"\\w+|#"', "on!~`[0-9]`", '"b.c"="d"')
_LABELS = ("()", "(a)", "(pod, by,)", '("b.c")')
_DURATIONS = ("5m", "90s", "1h30m", "1w", "30")
_SPACES = (" ", " ", " ", "\n", "\t", " # the team's (total) \"\n")
_PIECE = re.compile(r"\w+|.", re.DOTALL)


def expression(random: Random, depth: int, wanted: ValueType = ValueType.VECTOR) -> str:
    """Return a valid expression of the ``wanted`` type, nested up to ``depth`` levels."""
    if wanted == ValueType.STRING:
        return random.choice(_STRINGS)
    if wanted == ValueType.MATRIX:
        return _range(random, depth)
    kind = random.choice(("leaf", "call", "call", "operator", "operator", "sign", "brackets")) if depth > 0 else "leaf"
    if kind == "call":
        return _call(random, depth - 1, wanted)
    if kind == "operator":
        return _operation(random, depth - 1, wanted)
    if kind != "leaf":
        inner = expression(random, depth - 1, wanted)
        return f"({inner})" if kind == "brackets" else random.choice("+-") + inner
    return random.choice(_NUMBERS) if wanted == ValueType.SCALAR else _selector(random) + _modifiers(random)


def mistyped(random: Random, text: str) -> str:
    """Return ``text`` with one word or character removed, repeated or replaced."""
    pieces = _PIECE.findall(text)
    at = random.randrange(len(pieces))
    others = ("", pieces[at] * 2, random.choice(pieces), random.choice("\"'`#\\()[]{}:,@-.e\0\ud800€"), "9" * 400)
    pieces[at] = random.choice(others)
    return "".join(pieces)


def _selector(random: Random) -> str:
    matchers = random.choice((",", ", ", " or ")).join(random.sample(_MATCHERS, random.randint(1, 3)))
    name = random.choice(_NAMES)
    named_alternatives = matchers.replace(" or ", ' or "x", ')  # each needs a matcher that rejects the empty value
    return random.choice((name, name, f"{name}{{{matchers}}}", f'{{"x", {named_alternatives}}}'))


def _modifiers(random: Random) -> str:
    offset = f" offset {random.choice(('', '-'))}{random.choice(_DURATIONS)}"
    at = f" @ {random.choice(('600', '1.5e2', 'start()', 'end()'))}"
    return random.choice(("", "", "", offset, at, offset + at, at + offset))


def _range(random: Random, depth: int) -> str:
    length = random.choice(_DURATIONS)
    if depth <= 0 or random.random() < 0.6:
        return f"{_selector(random)}[{length}]{_modifiers(random)}"
    return f"({expression(random, depth - 1)})[{length}:{random.choice(('', '5m'))}]{_modifiers(random)}"


def _call(random: Random, depth: int, wanted: ValueType) -> str:
    def arguments(signature: Signature) -> str:
        types = signature.argument_types[: -1 if signature.variadic and random.random() < 0.5 else None]
        return ("," + random.choice(_SPACES)).join(expression(random, depth, one) for one in types)

    if wanted == ValueType.VECTOR and random.random() < 0.4:
        name = random.choice(sorted(AGGREGATIONS))
        grouping = random.choice(("", f" by {random.choice(_LABELS)}", f" WITHOUT {random.choice(_LABELS)}"))
        listed = f"({arguments(AGGREGATIONS[name])})"
        return random.choice((name + grouping + listed, name.upper() + listed + grouping))
    name = random.choice([name for name, signature in FUNCTIONS.items() if signature.return_type == wanted])
    return f"{name}({arguments(FUNCTIONS[name])})"


def _operation(random: Random, depth: int, wanted: ValueType) -> str:
    operator = random.choice(("+", "-", "*", "/", "%", "^", "atan2", "> bool", "== bool"))
    space = random.choice(_SPACES)
    if wanted == ValueType.SCALAR or random.random() < 0.5:  # without brackets, so that precedence matters
        return f"{expression(random, depth, wanted)}{space}{operator} {expression(random, depth, wanted)}"
    matching = f"{random.choice(('on', 'ignoring'))} {random.choice(_LABELS)}"
    modifiers = (matching, f"{matching} group_left (c)", f"{matching} group_right () fill(0)", "fill_left(-1)")
    operator = random.choice(("and", f"OR {matching}", "unless", "<=", f"{operator} {random.choice(modifiers)}"))
    return f"(({expression(random, depth)}){space}{operator} ({expression(random, depth)}))"
