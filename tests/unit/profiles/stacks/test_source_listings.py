"""Source text is listed only with the values of its own version."""

from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.source_listings import MAX_TEXT_LINES, listings_of_function
from ingest.profiles.stacks.symbols import merge_profiles
from tests.support.profiles.stack_model import Location, build_profile

OLD, NEW = "def price():\n    return cached()", "def price():\n    return load()"


def profile(system_name: str, value: int, *lines: int) -> StackProfile:
    """Return a profile of ``price``, which calls itself if there are several lines."""
    stack = tuple(Location((("price", "cart.py", line),)) for line in lines or (12,))
    built = build_profile([(stack, value)], junk=system_name)  # which becomes string 1
    return replace(built, symbols=replace(built.symbols, function_system_name=np.ones(1, np.uint32)))


def source(digest: str, text: str = "", first_line: int = 11) -> str:
    return f"source:{digest * 16}" + (text and f":{first_line}\n{text}")


def listed(*profiles: StackProfile) -> list[tuple[int, list[tuple[int, str | None, int]]]]:
    listings = listings_of_function(merge_profiles(profiles), "price", 10)
    return [(one.total_value, [(line.line, line.text, line.total_value) for line in one.lines]) for one in listings]


def test_each_version_has_its_own_values() -> None:
    assert listed(
        profile(source("a", OLD), 1),
        profile(source("b", NEW), 20),
        profile(source("b"), 300),  # not hot in this profile
        profile(source("c", NEW), 4000),  # another function in the file has changed
        profile(source("d"), 50_000),  # never hot in this version
        profile("_Z5pricev", 600_000),
    ) == [
        (650_000, [(12, None, 650_000)]),
        (4320, [(11, "def price():", 0), (12, "    return load()", 4320)]),
        (1, [(11, "def price():", 0), (12, "    return cached()", 1)]),
    ]


def test_excerpts_of_one_file_are_combined_and_recursion_counts_once() -> None:
    assert listed(profile(source("a", OLD), 5, 12, 12, 99), profile(source("a", "    more()", 71), 2, 71)) == [
        (7, [(11, "def price():", 0), (12, "    return cached()", 5), (71, "    more()", 2), (99, None, 5)])
    ]


def test_the_text_of_a_listing_is_limited() -> None:
    [(_, lines)] = listed(profile(source("a", "\n" * 60_000), 1))
    assert len(lines) == MAX_TEXT_LINES


def test_samples_without_source_text_join_the_only_text_if_their_lines_fit() -> None:
    with_text, without = profile(source("a", OLD), 48), profile("price", 47)
    assert listed(with_text, without) == [(95, [(11, "def price():", 0), (12, "    return cached()", 95)])]
    assert listings_of_function(merge_profiles([with_text, without]), "price", 10)[0].assumed_value == 47
    assert [total for total, _ in listed(with_text, without, profile("price", 2, 13))] == [49, 48]
