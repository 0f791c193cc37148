"""Baselines that are not a release: an earlier time, or the other hosts."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from ingest.time_units import MS_PER_DAY

#: The names of the baselines in URLs. A release with such a name takes precedence.
BEFORE: Final = "@before"
YESTERDAY: Final = "@yesterday"
OTHERS: Final = "@others"


class Baseline(NamedTuple):
    """What a selection is compared with."""

    title: str  #: fits after "in" and "against"
    selection: Selection
    subject: str  #: the title of the selection itself
    is_same_release: bool = False  #: only the release of the selection counts, rather than all that ran


def baselines_of(sel: Selection) -> dict[str, Baseline]:
    """Return the baselines that make sense for a selection of one service, by name. They never overlap it."""
    length_ms = sel.end_ms - sel.start_ms + 1
    baselines = {}
    for name, title, shift_ms in ((BEFORE, "the time before", length_ms), (YESTERDAY, "the day before", MS_PER_DAY)):
        if length_ms <= shift_ms < sel.start_ms:
            earlier = replace(sel, start_ms=sel.start_ms - shift_ms, end_ms=sel.end_ms - shift_ms)
            baselines[name] = Baseline(title, earlier, "this range")
    if (chosen := _last_choice(sel.matchers)) is not None:
        matchers = tuple(Matcher(chosen.name, "!=", chosen.value) if own == chosen else own for own in sel.matchers)
        title = f"every other {chosen.name}"
        baselines[OTHERS] = Baseline(title, replace(sel, matchers=matchers), chosen.value, is_same_release=True)
    return baselines


def _last_choice(matchers: Sequence[Matcher]) -> Matcher | None:
    """Return the last matcher that selects one value of a label, such as one host."""
    choices = (matcher for matcher in reversed(matchers) if matcher.op == "=" and matcher.value)
    return next((matcher for matcher in choices if matcher.name != LABEL_SERVICE_NAME), None)
