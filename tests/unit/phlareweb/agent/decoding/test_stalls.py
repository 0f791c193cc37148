"""Which samples of long callbacks are reported as stalls."""

from __future__ import annotations

from phlareweb.agent.decoding.stalls import StallCause, StallDetector
from phlareweb.agent.schemas import GARBAGE_COLLECTION, SampleKey

ROUTE = (("route", "/cart"),)
QUERY: SampleKey = ((("query", "shop.py", 3),), ROUTE)
IMPORT = (("_find_and_load", "<frozen importlib._bootstrap>", 1),)


def test_short_callbacks_do_not_add_up_to_a_stall() -> None:
    detector = StallDetector(100)
    for number in range(10):
        for thread in (1, 2):
            detector.add_sample(thread, number, QUERY, StallCause.CODE, 99)

    assert detector.drain() == {}


def test_a_stall_across_flushes_counts_once_and_is_reported_before_it_ends() -> None:
    detector = StallDetector(100)
    detector.add_sample(1, 7, QUERY, StallCause.CODE, 75)
    assert detector.drain() == {}

    detector.add_sample(1, 7, QUERY, StallCause.GARBAGE_COLLECTION, 25)
    assert detector.drain() == {QUERY: [75 + 25, 1], ((GARBAGE_COLLECTION, *QUERY[0]), ROUTE): [25, 0]}

    detector.add_sample(1, 7, QUERY, StallCause.CODE, 50)
    detector.add_sample(1, 8, QUERY, StallCause.CODE, 25)
    assert detector.drain() == {QUERY: [50, 0]}


def test_an_import_is_a_stall_only_inside_a_request() -> None:
    detector = StallDetector(100)
    detector.add_sample(1, 1, (IMPORT, ()), StallCause.CODE, 200)
    detector.add_sample(1, 1, (QUERY[0], ()), StallCause.CODE, 200)
    detector.add_sample(1, 2, (IMPORT, ROUTE), StallCause.CODE, 200)

    assert detector.drain() == {(IMPORT, ROUTE): [225, 1]}
