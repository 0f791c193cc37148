"""Retention rules: their syntax, the series that a rule matches, and how long a block is retained."""

import pytest

from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.retention_rules import Periods, parse_retention_rules, periods_of
from phlareweb.common.time_units import NS_PER_DAY

HEAP = '{__type__="inuse_space"}'
RULES = f'{{env="staging"}} 3d\r\n\n  {HEAP}  2w \n{{team="audit"}} 0'


def periods(rules: str, otherwise_ns: int = 30 * NS_PER_DAY) -> Periods:
    return periods_of(Limits(compactor_blocks_retention_period_ns=otherwise_ns, compactor_retention_rules=rules))


@pytest.mark.parametrize(
    ("labels", "selector"),
    [
        ((("env", "staging"),), '{env="staging"}'),
        ((("__type__", "inuse_space"), ("env", "staging")), '{env="staging"}'),
        ((("__type__", "inuse_space"), ("env", "production")), HEAP),
        ((("env", "production"),), ""),
    ],
)
def test_the_first_rule_that_matches_counts(labels: tuple[tuple[str, str], ...], selector: str) -> None:
    assert periods(RULES).selector_for(labels) == selector


def test_a_compacted_block_has_the_period_of_its_rule_as_it_is_now() -> None:
    found = periods(RULES)
    assert [found.of(3, selector) for selector in ('{env="staging"}', HEAP, '{team="audit"}', "")] == [
        3 * NS_PER_DAY, 14 * NS_PER_DAY, 0, 30 * NS_PER_DAY,
    ]  # fmt: skip
    assert periods('{env="staging"} 5d').of(2, '{env="staging"}') == 5 * NS_PER_DAY
    assert periods("").of(2, '{env="staging"}') == 30 * NS_PER_DAY, "the rule was removed"


@pytest.mark.parametrize(
    ("rules", "otherwise_days", "days"),
    [("", 30, 30), ("{} 3d", 30, 30), ("{} 60d", 30, 60), ("{} 0", 30, 0), ("{} 60d", 0, 0)],
)
def test_a_block_of_an_ingester_stays_as_long_as_any_of_its_profiles_may(
    rules: str, otherwise_days: int, days: int
) -> None:
    assert periods(rules, otherwise_days * NS_PER_DAY).of(1, "") == days * NS_PER_DAY


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ('{b="2",a="1"} 3d', "{a=`1`, b='2'} 4d"),
        ('cpu{a="1"} 3d', '{a="1", __name__="cpu"} 3d'),
        ('{"k8s.pod"="a\\"b"} 3d', '{"k8s.pod"=`a"b`} 3d'),
    ],
)
def test_a_rule_keeps_its_name_however_it_is_written(one: str, other: str) -> None:
    [first], [second] = parse_retention_rules(one), parse_retention_rules(other)  # type: ignore[misc]
    assert first.selector == second.selector
    again = parse_selector(first.selector)
    assert not isinstance(again, Rejection)
    assert set(again) == set(first.matchers), "its name is a selector of the same meaning"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("3d", 'Retention rule 1: write a selector, a space and a period, such as {env="staging"} 3d.'),
        ('{a="1"} 3d\n{a="2"} soon', "Retention rule 2: 'soon' is not a duration"),
        ('{a="1"} 4000d', "the period must be at most 3660d"),
        ('{a=~"("} 3d', "regular expression"),
        ("staging 3d\nstaging{} 4d", "Retention rule 2: an earlier rule has the same selector."),
        (f'{{a="{"x" * 1000}"}} 3d', "at most 1000 are allowed"),
        ("\n".join(f'{{a="{number}"}} 3d' for number in range(21)), "There are 21 retention rules, at most 20"),
    ],
)
def test_error_names_the_rule_number(text: str, words: str) -> None:
    found = parse_retention_rules(text)
    assert isinstance(found, Rejection)
    assert words in found.message


def test_without_rules_there_is_the_period_alone() -> None:
    assert periods_of(DEFAULT_LIMITS) == Periods(0)
