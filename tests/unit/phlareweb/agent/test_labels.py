"""Sets of labels: how they combine, and that their number is bounded."""

from __future__ import annotations

import random
import uuid

import pytest

from phlareweb.agent.labels import MAX_LABEL_SETS, MAX_TASK_NAMES, OTHER_NAME, ActiveLabels, without_numbers


def test_inner_labels_add_to_and_replace_outer_ones() -> None:
    outer = ActiveLabels().extended((("route", "/cart"), ("step", "load")))

    assert outer.extended((("step", "save"), ("table", "item"))).pairs == (
        ("route", "/cart"),
        ("step", "save"),
        ("table", "item"),
    )


def test_a_set_is_created_once() -> None:
    root = ActiveLabels()
    cart = root.extended((("route", "/cart"),))

    assert root.extended((("route", "/cart"),)) is cart
    assert cart.extended((("route", "/cart"),)) is cart


def test_the_name_of_a_task_is_used_only_without_other_labels() -> None:
    root = ActiveLabels()
    task, request = root.for_task("poll-17"), root.extended((("route", "/"),))

    assert task.pairs == (("task", "poll-_"),)
    assert task.extended((("route", "/"),)).pairs == request.pairs
    assert request.for_task("poll-17") is request


def test_beyond_the_limit_work_keeps_the_enclosing_labels() -> None:
    outer = ActiveLabels().extended((("route", "/"),))
    sets = [outer.extended((("user", str(number)),)) for number in range(2 * MAX_LABEL_SETS)]

    assert len(set(sets)) == MAX_LABEL_SETS
    assert sets[-1] is outer
    assert outer.extended((("user", "0"),)) is sets[0]


def test_all_uuids_give_one_name() -> None:
    rng = random.Random(3)
    ids = [uuid.UUID(int=rng.getrandbits(128)) for _ in range(2000)]

    assert {without_numbers(f"job-{text}") for one in ids for text in (one, one.hex, one.hex[:8].upper())} == {"job-_"}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("ThreadPoolExecutor-0_12", "ThreadPoolExecutor-___"),
        ("Thread-3 (facade)", "Thread-_ (facade)"),
        ("<Poller at 0x7f3a9c>", "<Poller at _>"),
        ("order:01ARZ3NDEKTSV4RRFFQ69G5FAV", "order:_"),
        ("Http2ConnectionKeepAlive", "Http_ConnectionKeepAlive"),
    ],
)
def test_ids_in_names_are_replaced_and_words_are_not(name: str, value: str) -> None:
    assert without_numbers(name) == value


def test_task_names_do_not_use_up_the_limit_of_other_labels() -> None:
    root = ActiveLabels()
    tasks = [root.for_task(f"user-{chr(0x4E00 + number)}") for number in range(2 * MAX_TASK_NAMES)]

    assert tasks[-1].pairs == (("task", OTHER_NAME),)
    assert root.extended((("step", "report"),)).pairs == (("step", "report"),)
