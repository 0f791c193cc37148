"""Detects new tenant names, so that the user can be warned.

Tenants are created implicitly, so without a warning a misspelt name would create a tenant unnoticed.
"""

from __future__ import annotations

import re
from collections.abc import Collection
from dataclasses import dataclass
from difflib import SequenceMatcher

#: Words of at least this length may differ by two letters and still count as a typo; shorter words by only one letter.
#: Reordered letters count as one typo.
_LONG_CHARS = 8
#: Differences in words up to this length are intentional, as in ``shop-eu`` and ``shop-us``.
_SHORT_CHARS = 2

_WORD = re.compile(r"[^\W\d_]+|\d+")


@dataclass(frozen=True, slots=True)
class NewTenant:
    """A tenant that has no stored data yet."""

    name: str
    similar: str = ""  #: an existing tenant that the user may have meant

    @property
    def notice(self) -> str:
        """The warning to show to the user."""
        meant = f" Did you mean {self.similar}?" if self.similar else ""
        return f"Tenant {self.name} is new: it has no profiles, settings, roles or tokens.{meant}"


def find_new(name: str, known: Collection[str]) -> NewTenant | None:
    """Return a NewTenant for `name`, or None if the name is among the `known` tenants."""
    if name in known:
        return None
    likeness = {other: _likeness(name, other) for other in sorted(known)}
    similar = max(likeness, key=lambda other: likeness[other], default="")
    return NewTenant(name, similar if similar and likeness[similar] else "")


def _likeness(name: str, other: str) -> float:
    """Return the similarity of two names, from 0 to 1. The similarity is 0 unless the difference looks like a typo."""
    words, others = (_WORD.findall(text.lower()) for text in (name, other))
    if "".join(words) == "".join(others):
        return 1.0
    if len(words) != len(others):
        return 0.0
    return min(
        _likeness_of_words(word, other_word)
        for word, other_word in zip(words, others, strict=True)
        if word != other_word
    )


def _likeness_of_words(word: str, other: str) -> float:
    if word.isdigit() or other.isdigit() or min(len(word), len(other)) <= _SHORT_CHARS:
        return 0.0
    matcher = SequenceMatcher(None, word, other)
    steps = matcher.get_opcodes()
    changed = sum(max(end - start, to - at) for step, start, end, at, to in steps if step != "equal")
    is_slip = changed <= 1 + (len(word) >= _LONG_CHARS) or sorted(word) == sorted(other)
    return matcher.ratio() if is_slip else 0.0
