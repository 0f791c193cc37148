"""Baselines that are not a release: an earlier time, or the other hosts."""

import re
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import Selection
from phlareweb.common.time_units import MS_PER_DAY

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


def period_name(start_ms: int, end_ms: int) -> str:
    """Return the name of the baseline from ``start_ms`` until before ``end_ms``, for the links of incidents."""
    return f"@{start_ms}-{end_ms}"


def period_baseline(sel: Selection, name: str) -> Baseline | None:
    """Return the baseline that :func:`period_name` has named, or None for any other name."""
    ends = re.fullmatch(r"@([0-9]{13})-([0-9]{13})", name)
    if ends is None or not 0 < int(ends[1]) < int(ends[2]):
        return None
    return Baseline(
        "the time before the incident", replace(sel, start_ms=int(ends[1]), end_ms=int(ends[2]) - 1), "this range"
    )


def _last_choice(matchers: Sequence[Matcher]) -> Matcher | None:
    """Return the last matcher that selects one value of a label, such as one host."""
    choices = (matcher for matcher in reversed(matchers) if matcher.op == "=" and matcher.value)
    return next((matcher for matcher in choices if matcher.name != LABEL_SERVICE_NAME), None)
