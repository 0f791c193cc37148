"""A comparison names the function that caused a change, not every function that changed with it."""

import pytest

from ingest.insights.releases.analysis import shared_tree
from ingest.insights.releases.analysis.comparison import AlignedSides, Comparison, ComparisonVerdict
from ingest.insights.releases.analysis.summary import sentence
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.comparing.sides import Stacks, steady

CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
PRICING = "main;serve;checkout;price_items"
EACH = f"{PRICING};price_items.<locals>.<genexpr>"
BASE = {
    "main;serve;list_items;render": 3000,
    f"{PRICING};round": 1000,
    f"{EACH};add": 1500,
    "main;serve;checkout;pay;dumps": 2000,
    "main;log": 2500,
}


def compared(base: Stacks, head: Stacks) -> tuple[Comparison, str]:
    found = AlignedSides(steady(base), steady(head)).compare(0.01)
    return found, sentence(found, CPU, 0.01)


def causes(found: Comparison) -> list[str]:
    return [one.function for one in found.findings if one.is_cause]


@pytest.mark.parametrize(
    ("changed", "cause", "said"),
    [
        (
            {f"{EACH};load_tax;read": 7000, f"{EACH};load_tax": 1000},
            "load_tax", "load_tax is new: 44 % of CPU, called from price_items.",
        ),
        ({"main;serve;checkout;pay;dumps": 5000}, "dumps", "dumps grew from 20 % to 38 % of CPU, called from pay."),
        (
            {f"{PRICING};round": 3000, f"{EACH};add": 4500},
            "price_items", "price_items grew from 25 % to 50 % of CPU, called from checkout.",
        ),
    ],
)  # fmt: skip
def test_the_function_that_grew_by_itself_is_the_cause(changed: Stacks, cause: str, said: str) -> None:
    found, summary = compared(BASE, BASE | changed)
    assert (found.verdict, causes(found), summary) == (ComparisonVerdict.SLOWER, [cause], said)
    assert found.findings[0].is_certain
    assert {one.function for one in found.findings if one.is_certain} > {cause}


@pytest.mark.parametrize("seen", [5, 15, 40])
def test_rarely_sampled_caller_is_not_blamed_instead_of_its_new_callee(seen: int) -> None:
    """A cheap function may be below the threshold for "absent" in one hour and above it in the next."""
    base = {stack: value for stack, value in BASE.items() if "price_items" not in stack} | {PRICING: seen, EACH: seen}
    found, _ = compared(base, base | {PRICING: 200, EACH: 300, f"{EACH};load_tax": 2000, f"{EACH};load_tax;read": 8000})
    assert causes(found) == ["load_tax"]


def test_a_removed_function_is_named_with_its_former_share() -> None:
    less = {stack: value for stack, value in BASE.items() if "dumps" not in stack} | {"main;serve;checkout;pay": 10}
    found, summary = compared(BASE, less)
    assert (found.verdict, summary) == (ComparisonVerdict.FASTER, "dumps is gone: it had 20 % of CPU, called from pay.")


def test_a_renamed_function_is_no_regression() -> None:
    renamed = {stack.replace("dumps", "encode"): value for stack, value in BASE.items()}
    found, summary = compared(BASE, renamed)
    assert (found.verdict, causes(found)) == (ComparisonVerdict.CHANGED, [])
    assert summary == "encode took the place of dumps and costs as much."


def test_equal_releases_are_equal() -> None:
    found, summary = compared(BASE, {stack: 3 * value for stack, value in BASE.items()})
    assert (found.verdict, found.findings, found.why_unsure) == (ComparisonVerdict.EQUAL, (), "")
    assert summary == "No function changed significantly (threshold: 1 % of CPU)."


def test_insufficient_data_is_reported_and_not_treated_as_equal() -> None:
    few = AlignedSides(steady(BASE, 3), steady(BASE | {"main;new": 5000}, 12)).compare(0.01)
    assert (few.verdict, "3 and 12 time intervals" in few.why_unsure) == (ComparisonVerdict.UNSURE, True)
    assert not any(one.is_certain for one in few.findings)
    assert (
        "second selection has no profiles"
        in AlignedSides(steady(BASE), steady({"main": 0}, 1)).compare(0.01).why_unsure
    )


def test_truncated_frames_are_not_reported_as_a_function(monkeypatch: pytest.MonkeyPatch) -> None:
    """Small frames that are truncated into ``other`` must not be reported as a function that grew."""
    monkeypatch.setattr(shared_tree, "_MAX_NODES", 14)
    found, _ = compared(BASE, BASE | {f"main;serve;small;small_{number}": 300 for number in range(20)})
    assert "other" not in {one.function for one in found.findings}
    assert found.findings[0].function == "small"
