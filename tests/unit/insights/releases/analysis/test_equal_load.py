"""Without call counts, a comparison uses only the stacks to distinguish a load change from a code change."""

from collections.abc import Mapping
from dataclasses import replace

import pytest

from ingest.insights.releases.analysis.comparison import AlignedSides, Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.summary import caveat, functions_named, sentence
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.comparing.sides import Stacks, side, steady

CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
SHOP = {
    "main;serve;search;lookup": 18_000,
    "main;serve;search;rank": 9_000,
    "main;serve;search;dumps": 8_000,
    "main;serve;checkout;query": 12_000,
    "main;serve;checkout;price": 9_000,
    "main;serve;checkout;tax": 3_000,
    "main;serve;checkout;dumps": 6_000,
    "main;serve;listing;query": 10_000,
    "main;serve;listing;render": 20_000,
    "main;serve;listing;pack": 5_000,
}


def scaled(factors: Mapping[str, float], stacks: Stacks = SHOP) -> dict[str, int]:
    """Multiply each stack by the factors of the functions on it."""
    found = dict(stacks)
    for name, factor in factors.items():
        found |= {stack: round(value * factor) for stack, value in found.items() if name in stack.split(";")}
    return found


def compared(after: Stacks, before: Stacks = SHOP) -> Comparison:
    return AlignedSides(steady(before), steady(after)).compare(0.02)


def causes(found: Comparison) -> set[str]:
    return {one.function for one in found.findings if one.is_cause}


@pytest.mark.parametrize("mix", [{"search": 1.6}, {"search": 8}, {"checkout": 0.1}, {"search": 2, "listing": 0.5}])
def test_a_shift_between_handlers_is_load(mix: dict[str, float]) -> None:
    found = compared(scaled(mix))
    assert (found.verdict, causes(found)) == (ComparisonVerdict.LOAD, set())
    assert {one.code_points for one in found.findings if one.is_certain} == {0.0}


def test_the_summary_of_a_load_change_names_the_handler_and_the_ambiguity() -> None:
    found = compared(scaled({"search": 1.6}))
    assert sentence(found, CPU, 0.02).startswith("The load changed: search went from 35 % to 46 % of CPU")
    assert (functions_named(found), "slower as a whole" in caveat(found)) == (["search"], True)


def test_more_requests_to_a_dominant_handler_are_load() -> None:
    before = scaled({"search": 5})
    assert compared(scaled({"search": 2}, before), before).verdict is ComparisonVerdict.LOAD


def test_work_that_follows_one_handler_is_load() -> None:
    before = SHOP | {"main;send": 10_000}
    assert compared(scaled({"search": 3, "send": 2}, before), before).verdict is ComparisonVerdict.LOAD


def test_views_of_a_known_dispatcher_are_handlers_however_small_and_simple() -> None:
    views = "main;BaseHandler._get_response;login_required.<locals>._view_wrapper"
    before = {"main;poll": 50_000, "main;log": 20_000, f"{views};cart;burn": 10_000, f"{views};home": 10_000}
    after = scaled({"cart": 3}, before) | {f"{views};export": 9_000}
    assert compared(after, before).verdict is ComparisonVerdict.LOAD


@pytest.mark.parametrize("checkouts", [0.1, 1 / 3, 0.5, 5])
def test_a_function_that_grew_inside_its_handler_is_found_at_any_load(checkouts: float) -> None:
    found = compared(scaled({"tax": 3, "checkout": checkouts}))
    assert (found.verdict, causes(found)) == (ComparisonVerdict.SLOWER, {"tax"})
    assert sentence(found, CPU, 0.02) == "tax grew from 10 % to 25 % of CPU in checkout."


def test_a_shared_function_is_found_despite_a_shift_between_its_callers() -> None:
    found = compared(scaled({"dumps": 1.5, "listing": 2.5}))
    assert (found.verdict, causes(found)) == (ComparisonVerdict.SLOWER, {"dumps"})


@pytest.mark.parametrize(
    ("changed", "verdict"),
    [({"lookup": 2, "rank": 2}, ComparisonVerdict.SLOWER), ({"render": 0.2}, ComparisonVerdict.FASTER)],
)
def test_the_larger_part_of_a_handler_can_be_what_changed(changed: dict[str, float], verdict: str) -> None:
    found = compared(scaled(changed))
    assert (found.verdict, causes(found)) == (verdict, changed.keys())


@pytest.mark.parametrize(("upkeep", "verdict"), [(2_000, ComparisonVerdict.LOAD), (20_000, ComparisonVerdict.SLOWER)])
def test_fixed_work_of_a_canary_is_compared_per_process(upkeep: int, verdict: str) -> None:
    fleet = replace(steady(SHOP | {"main;collect": 2_000}), process_ms=1000)
    canary = replace(steady(scaled({"main": 0.1}) | {"main;collect": upkeep}), process_ms=1000)
    assert AlignedSides(fleet, canary).compare(0.02).verdict == verdict


@pytest.mark.parametrize(
    ("before", "after", "verdict"),
    [
        ((), range(9), ComparisonVerdict.EQUAL),  # a warm-up
        (range(3, 11), range(3, 12), ComparisonVerdict.EQUAL),  # a periodic job
        ((), range(3, 12), ComparisonVerdict.SLOWER),  # a change that began a little later
    ],
)
def test_only_lasting_work_is_a_regression(before: range, after: range, verdict: str) -> None:
    busy = SHOP | {"main;serve;listing;compile": 40_000}
    left = side([busy if step in before else SHOP for step in range(48)])
    right = side([busy if step in after else SHOP for step in range(12)])
    assert AlignedSides(left, right).compare(0.02).verdict == verdict


def test_by_shares_a_handler_that_grew_as_a_whole_is_slower() -> None:
    before = {f"main;dispatch_request;{name};{name}_{part}": 1000 for name in "abcde" for part in "xyz"}
    sides = steady(before), steady({stack: value * (3 if ";a;" in stack else 1) for stack, value in before.items()})
    assert [AlignedSides(*sides, by_shares).compare(0.02).verdict for by_shares in (False, True)] == ["load", "slower"]


@pytest.mark.parametrize("rare", [1, 30, 90, 500])
@pytest.mark.parametrize("parse", [2_000, 5_000, 8_000])
def test_a_rarely_sampled_function_does_not_decide_which_of_two_changed(parse: int, rare: int) -> None:
    before = {"main;parse": parse, "main;render": 10_000 - parse, "main": 30}
    comparison = compared(scaled({"render": 4}, before) | {"main": rare}, before)
    assert (comparison.verdict, causes(comparison)) == (ComparisonVerdict.SLOWER, {"render"})
