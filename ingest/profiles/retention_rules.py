"""Retention rules: profiles that are kept for another time than the retention period of their tenant.

One rule a line, a selector and a period: ``{env="staging"} 3d``. The first that matches a series counts for it. What no
rule matches has the tenant's period. Compaction writes the series of each rule into blocks of their own, so that whole
blocks expire; such a block names its rule by the selector, and the period is looked up when its age is judged. So a
changed period holds for all blocks of the rule, and without the rule they have the tenant's period again.
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

from ingest.profiles.labels.relabel import Labels
from ingest.profiles.labels.selector import Matcher, names_metrics, parse_selector, select_labels, selector_text
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.text.units import kept_duration, no_duration, parse_duration
from ingest.time_units import NS_PER_DAY, NS_PER_SECOND

#: Profiles are kept for longer than anything else lasts.
MAX_RETENTION_NS = 3660 * NS_PER_DAY
#: Each may be a block of every hour.
MAX_RULES = 20
#: Each block has a copy of the selector in the database.
MAX_SELECTOR_CHARS = 1000


@dataclass(frozen=True, slots=True)
class RetentionRule:
    """One rule."""

    selector: str  #: in one spelling, however it was written: its name in blocks
    matchers: tuple[Matcher, ...]
    period_ns: int  #: 0 = for ever


@dataclass(frozen=True, slots=True)
class Periods:
    """Retention periods of one tenant."""

    otherwise_ns: int  #: what no rule matches; 0 = for ever, as everywhere here
    rules: tuple[RetentionRule, ...] = ()

    @property
    def longest_ns(self) -> int:
        """The longest period that a profile of the tenant may have."""
        every = [self.otherwise_ns, *(rule.period_ns for rule in self.rules)]
        return 0 if 0 in every else max(every)

    def of(self, level: int, selector: str) -> int:
        """Return the period of a block of this level whose rule has this selector, none being the empty text.

        A block of an ingester, level 1, holds profiles of all rules and stays until the last may go.
        """
        if level == 1:
            return self.longest_ns
        return next((rule.period_ns for rule in self.rules if rule.selector == selector), self.otherwise_ns)

    def selector_for(self, labels: Labels) -> str:
        """Return the selector of the rule for a series, empty without one."""
        return next((rule.selector for rule in self.rules if select_labels(rule.matchers, labels)), "")


def periods_of(limits: Limits) -> Periods:
    """Return the periods that a tenant's limits say. Raises ValueError for rules that could not have been saved."""
    rules = parse_retention_rules(limits.compactor_retention_rules)
    if isinstance(rules, Rejection):
        raise ValueError(rules.message)
    return Periods(limits.compactor_blocks_retention_period_ns, rules)


@lru_cache(maxsize=256)
def parse_retention_rules(text: str) -> tuple[RetentionRule, ...] | Rejection:
    """Return the rules in their order. Every fault is a sentence that names the rule."""
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    if len(lines) > MAX_RULES:
        return Rejection(
            Reason.BAD_REQUEST, f"There are {len(lines)} retention rules, at most {MAX_RULES} are allowed."
        )
    rules: list[RetentionRule] = []
    for number, line in enumerate(lines, start=1):
        found = _parse_rule(line)
        if isinstance(found, RetentionRule) and any(found.selector == rule.selector for rule in rules):
            found = "an earlier rule has the same selector"
        if isinstance(found, str):
            return Rejection(Reason.BAD_REQUEST, f"Retention rule {number}: {found}.")
        rules.append(found)
    return tuple(rules)


def unclear_period(text: str) -> str | None:
    """Return the present spelling of a period that is written in an older way, or None: rules that are stored may
    have a number of seconds.
    """
    for number, line in enumerate(filter(None, map(str.strip, text.split("\n"))), start=1):
        period = line.rpartition(" ")[2]
        if kept_duration(period) is not None and parse_duration(period, needs_unit=True) is None:
            return f"Retention rule {number}: {no_duration(period)}"
    return None


def rules_of_metrics(text: str) -> str:
    """Return the rules that hold for metrics too: those whose selectors are about them."""
    rules = parse_retention_rules(text)
    if isinstance(rules, Rejection):
        return text  # whoever reads it says what is wrong
    lines = [line for line in text.split("\n") if line.strip()]
    return "\n".join(line for line, rule in zip(lines, rules, strict=True) if names_metrics(rule.matchers))


def _parse_rule(line: str) -> RetentionRule | str:
    """Return the rule, or what is wrong with it."""
    written, _, period = line.rpartition(" ")
    seconds = parse_duration(period)
    if seconds is None:
        seconds = kept_duration(period)
    if not written or "}" in period:
        return 'write a selector, a space and a period, such as {env="staging"} 3d'
    if seconds is None:
        return no_duration(period).removesuffix(".")
    # Kept in microseconds, as the tenant's period is.
    period_ns = round(seconds * 1_000_000) * (NS_PER_SECOND // 1_000_000)
    if period_ns > MAX_RETENTION_NS:
        return f"the period must be at most {MAX_RETENTION_NS // NS_PER_DAY}d"
    matchers = parse_selector(written)
    if isinstance(matchers, Rejection):
        return matchers.message
    selector = selector_text(matchers)
    if len(selector) > MAX_SELECTOR_CHARS:
        return f"the selector has {len(selector)} characters, at most {MAX_SELECTOR_CHARS} are allowed"
    return RetentionRule(selector, matchers, period_ns)
