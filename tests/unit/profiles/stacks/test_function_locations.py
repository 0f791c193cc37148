"""Each function is reported with the file and line where it begins, if the profiles have them."""

from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.function_locations import function_places
from tests.support.profiles.stack_model import Location, build_profile, plain


def test_a_function_is_where_its_first_line_was_seen() -> None:
    price = [Location((("price", "cart.py", line),)) for line in (14, 12, 0)]
    inlined = Location((("tax", "tax.py", 0), ("price", "other.py", 3)))
    symbols = build_profile([((*price, inlined, *plain("native")), 1)]).symbols
    assert sorted(function_places(symbols)) == [("price", "cart.py", 12), ("tax", "tax.py", 0)]


def test_declared_start_line_wins_over_the_first_observed_line() -> None:
    symbols = build_profile([((Location((("price", "cart.py", 14),)),), 1)]).symbols
    assert function_places(replace(symbols, function_start_line=np.array([9]))) == [("price", "cart.py", 9)]
