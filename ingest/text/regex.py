r"""Compiles users' regular expressions with RE2, within a budget.

RE2 matches in linear time and releases the GIL meanwhile, but it holds the GIL while it compiles. Its own memory limit
does not bound that time: 900 characters of ``a{0,1000}`` take 15 s. So the cost is estimated from the text first. Its
unit is about one instruction of the compiled program, which takes up to a microsecond.

Stored selectors are exempt from that estimate, so that they stay valid.
"""

import re
from dataclasses import dataclass
from typing import Any, Final

import re2

#: Cost limit of one regular expression.
MAX_COST: Final = 150_000
#: Cost limit of all regular expressions of a request.
MAX_TOTAL_COST: Final = 500_000

#: RE2's memory limit, which mostly bounds the cache that grows during matching, is proportional to the cost.
_MEMORY_BYTES_PER_COST: Final = 256
_MIN_MEMORY_BYTES: Final = 512 << 10
_MAX_MEMORY_BYTES: Final = 8 << 20

_UNICODE_CLASS_COST: Final = 1200
#: The cost of a dot, which matches UTF-8 sequences of every length.
_ANY_CHARACTER_COST: Final = 8
#: The cost of a negated class such as ``\W``, which has many ranges if case is ignored.
_NEGATED_CLASS_COST: Final = 24
#: The time is quadratic in the optional parts. The square of their number is divided by this.
_OPTIONAL_PAIRS_PER_COST: Final = 300
#: RE2 rejects larger counts.
_MAX_REPETITIONS: Final = 1000

_TOKEN: Final = re.compile(
    r"""(?P<literal> [^\\\[(){|.?*+]+ | \\Q .*? (?: \\E | \Z ) )
      | (?P<unicode_class> \\[pP] (?: \{ \^? \w* \} | . ) )
      | (?P<any> \. | \\[DSW] )
      | (?P<class> \[ \^? \]? (?: \[:\^?[a-z]+:\] | \\. | [^\]\\] )* \]? )
      | (?P<flags> \(\? [imsU-]* \) )
      | (?P<open> \( (?: \? [imsU-]* : | \?P?<\w*> )? )
      | (?P<close> \) )
      | (?P<bar> \| )
      | (?P<optional> [?*+] \?? )
      | (?P<repetition> \{ (?P<least> [0-9]{1,9} ) (?: , (?P<most> [0-9]{0,9} ) )? \} \?? )
      | (?P<other> \\x\{ [0-9a-fA-F]* \} | \\. | . )""",
    re.VERBOSE | re.DOTALL,
)
_WIDE_RANGE: Final = re.compile(r"-(?:[^\x00-\x7f]|\\[x0-7])")


class RegexBudget:
    """What the regular expressions of one request may still cost. A repeated pattern is charged once."""

    def __init__(self) -> None:
        self._remaining_cost = MAX_TOTAL_COST
        self._charged: set[str] = set()

    def charge(self, pattern: str) -> None:
        """Call this before compiling ``pattern``. Raises ValueError if it costs too much."""
        if pattern in self._charged:
            return
        cost = len(pattern) if len(pattern) > MAX_COST else estimate_cost(pattern)
        advice = r"use fewer Unicode classes such as \pL, and + or * in place of counts such as {1,1000}"
        if cost > MAX_COST:
            raise ValueError(f"regular expression {pattern[:200]!r} is too complex: {advice}")
        if cost > self._remaining_cost:
            raise ValueError(f"the regular expressions are too complex together: {advice}")
        self._remaining_cost -= cost
        self._charged.add(pattern)


def compile_regex(pattern: str, *, dot_matches_newline: bool = False, for_bytes: bool = False) -> Any:
    """Compile a pattern that was charged to a budget, here or in the process that sent it. Raises ValueError.

    With ``for_bytes``, the result matches UTF-8 bytes and has no groups.
    """
    options = re2.Options()
    options.max_mem = min(_MIN_MEMORY_BYTES + _MEMORY_BYTES_PER_COST * estimate_cost(pattern), _MAX_MEMORY_BYTES)
    options.log_errors = False
    options.dot_nl = dot_matches_newline
    options.never_capture = for_bytes
    try:
        return re2.compile(pattern.encode() if for_bytes else pattern, options)
    except (re2.error, UnicodeEncodeError) as error:
        cause = error.args[0] if error.args else ""
        cause = cause.decode("utf-8", "replace") if isinstance(cause, bytes) else cause
        raise ValueError(f"regular expression {pattern[:200]!r} is not valid: {cause}") from error


@dataclass(slots=True)
class _Size:
    """The size of a part of a pattern, with its counted repetitions written out."""

    instructions: int = 0
    optional_parts: int = 0

    def add(self, other: _Size) -> None:
        self.instructions += other.instructions
        self.optional_parts += other.optional_parts


def estimate_cost(pattern: str) -> int:
    """Return the cost of compiling ``pattern``, which need not be valid. Takes linear time."""
    groups = [_Size()]  # the groups that are open, without `last`
    last = _Size()  # the part to which a repetition would apply
    previous_kind: str | None = "open"
    for token in _TOKEN.finditer(pattern):
        kind = token.lastgroup
        if kind == "optional":
            last.add(_Size(1, 1))
        elif kind == "repetition":
            last = _repeated(last, int(token["least"]), int(token["most"] or token["least"]))
        elif kind != "flags":
            groups[-1].add(last)
            last = _atom_size(kind, token[0])
            if kind in ("bar", "close") and previous_kind in ("open", "bar"):  # an empty alternative
                groups[-1].optional_parts += 1
            if kind == "open":
                groups.append(_Size())
            elif kind == "close" and len(groups) > 1:
                last.add(groups.pop())
            elif kind == "literal":  # a repetition applies only to the last character
                groups[-1].instructions += len(token[0]) - 1
        previous_kind = kind
    for group in groups:
        last.add(group)
    return last.instructions + last.optional_parts**2 // _OPTIONAL_PAIRS_PER_COST


def _atom_size(kind: str | None, text: str) -> _Size:
    if kind == "class":
        # A range beyond ASCII can contain all letters that have another case.
        large_parts = text.count("\\p") + text.count("\\P") + len(_WIDE_RANGE.findall(text))
        return _Size(len(text) + _NEGATED_CLASS_COST * text.startswith("[^") + _UNICODE_CLASS_COST * large_parts)
    if kind == "unicode_class":
        return _Size(_UNICODE_CLASS_COST)
    if kind == "any":
        return _Size(_ANY_CHARACTER_COST if text == "." else _NEGATED_CLASS_COST)
    return _Size(1)


def _repeated(part: _Size, least: int, most: int) -> _Size:
    copies = min(max(least, most, 1), _MAX_REPETITIONS)  # a part is parsed even if it occurs 0 times
    optional_copies = max(copies - least, 0)
    # The caps keep the numbers small however deeply repetitions are nested.
    return _Size(
        min((part.instructions + 1) * copies, MAX_COST + 1),
        min(part.optional_parts * copies + optional_copies, MAX_COST),
    )
