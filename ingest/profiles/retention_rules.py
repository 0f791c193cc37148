"""Retention rules, which override a tenant's retention period for some series.

Each line of the setting is a rule with a selector and a period: ``{env="staging"} 3d``. The first matching rule
applies; series that match no rule use the tenant's period. Compaction writes the series of each rule into separate
blocks, so that blocks expire as a whole. Such a block stores only the selector, and the period is looked up when the
block's age is checked. A changed period therefore applies to all blocks of the rule, and removing the rule restores the
tenant's period.
"""

from dataclasses import dataclass
from functools import lru_cache

from ingest.profiles.labels.relabel import Labels
from ingest.profiles.labels.selector import Matcher, names_metrics, parse_trusted_selector, select_labels, selector_text
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.text.units import no_duration, parse_duration, parse_stored_duration
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_SECOND

#: Retention periods may be longer than any other duration setting.
MAX_RETENTION_NS = 3660 * NS_PER_DAY
#: The number of rules is limited because each rule can add one block per hour.
MAX_RULES = 20
#: Selectors are limited in length because the selector is stored in the database row of every block.
MAX_SELECTOR_CHARS = 1000


@dataclass(frozen=True, slots=True)
class RetentionRule:
    """A retention period for the series that match a selector."""

    selector: str  #: in canonical form; identifies the rule in blocks
    matchers: tuple[Matcher, ...]
    period_ns: int  #: 0 = unlimited


@dataclass(frozen=True, slots=True)
class Periods:
    """Retention periods of one tenant."""

    otherwise_ns: int  #: for series that match no rule; 0 = unlimited, as throughout this module
    rules: tuple[RetentionRule, ...] = ()

    @property
    def longest_ns(self) -> int:
        """The longest retention period that can apply to any of the tenant's profiles."""
        every = [self.otherwise_ns, *(rule.period_ns for rule in self.rules)]
        return 0 if 0 in every else max(every)

    @property
    def shortest_ns(self) -> int:
        """The shortest retention period that can apply to any of the tenant's profiles."""
        return min(filter(None, [self.otherwise_ns, *(rule.period_ns for rule in self.rules)]), default=0)

    def of(self, level: int, selector: str) -> int:
        """Return the retention period of a block, given its compaction level and the selector of its retention rule.

        The selector is empty if the block has no rule. Level 1 blocks come from ingesters and mix the profiles of all
        rules, so they get the longest period.
        """
        if level == 1:
            return self.longest_ns
        return next((rule.period_ns for rule in self.rules if rule.selector == selector), self.otherwise_ns)

    def selector_for(self, labels: Labels) -> str:
        """Return the selector of the first rule that matches a series, or an empty string."""
        return next((rule.selector for rule in self.rules if select_labels(rule.matchers, labels)), "")


def periods_of(limits: Limits) -> Periods:
    """Return the retention periods in a tenant's limits. Raises ValueError if the rules are invalid."""
    rules = parse_retention_rules(limits.compactor_retention_rules)
    if isinstance(rules, Rejection):
        raise ValueError(rules.message)
    return Periods(limits.compactor_blocks_retention_period_ns, rules)


def rollup_period_ns(limits: Limits) -> int:
    """Return the age at which a roll-up without a visible block expires. 0 if none of the tenant's profiles expire."""
    blocks_ns = periods_of(limits).shortest_ns
    return max(limits.compactor_rollup_retention_period_ns, blocks_ns) if blocks_ns else 0


@lru_cache(maxsize=256)
def parse_retention_rules(text: str) -> tuple[RetentionRule, ...] | Rejection:
    """Parse the rules in order. A rejection names the invalid rule."""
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


def missing_unit_error(text: str) -> str | None:
    """Return an error message for the first retention period without a unit, or None if there is none.

    Only new input is checked. Stored rules, also those in the bucket, may have a bare number of seconds.
    """
    for number, line in enumerate(filter(None, map(str.strip, text.split("\n"))), start=1):
        period = line.rpartition(" ")[2]
        if parse_stored_duration(period) is not None and parse_duration(period, needs_unit=True) is None:
            return f"Retention rule {number}: {no_duration(period)}"
    return None


def rules_of_metrics(text: str) -> str:
    """Return the rules that select by metric name. Only these rules apply to metrics as well as profiles."""
    rules = parse_retention_rules(text)
    if isinstance(rules, Rejection):
        return text  # the error is reported when the result is parsed
    lines = [line for line in text.split("\n") if line.strip()]
    return "\n".join(line for line, rule in zip(lines, rules, strict=True) if names_metrics(rule.matchers))


def _parse_rule(line: str) -> RetentionRule | str:
    """Return the parsed rule, or an error message."""
    written, _, period = line.rpartition(" ")
    seconds = parse_duration(period)
    if seconds is None:
        seconds = parse_stored_duration(period)
    if not written or "}" in period:
        return 'write a selector, a space and a period, such as {env="staging"} 3d'
    if seconds is None:
        return no_duration(period).removesuffix(".")
    # Rounded to microseconds, like the tenant's period.
    period_ns = round(seconds * 1_000_000) * (NS_PER_SECOND // 1_000_000)
    if period_ns > MAX_RETENTION_NS:
        return f"the period must be at most {MAX_RETENTION_NS // NS_PER_DAY}d"
    matchers = parse_trusted_selector(written)
    if isinstance(matchers, Rejection):
        return matchers.message
    selector = selector_text(matchers)
    if len(selector) > MAX_SELECTOR_CHARS:
        return f"the selector has {len(selector)} characters, at most {MAX_SELECTOR_CHARS} are allowed"
    return RetentionRule(selector, matchers, period_ns)
