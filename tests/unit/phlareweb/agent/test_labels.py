"""Sets of labels: how they combine, and that their number is bounded."""

from __future__ import annotations

from phlareweb.agent.labels import MAX_LABEL_SETS, ActiveLabels


def test_inner_labels_add_to_and_replace_outer_ones() -> None:
    outer = ActiveLabels().extended((("route", "/cart"), ("step", "load")))

    assert outer.extended((("step", "save"), ("table", "item"))).pairs == (
        ("route", "/cart"),
        ("step", "save"),
        ("table", "item"),
    )


def test_a_set_is_created_once_and_found_by_its_address() -> None:
    root = ActiveLabels()
    cart = root.extended((("route", "/cart"),))

    assert root.extended((("route", "/cart"),)) is cart
    assert cart.extended((("route", "/cart"),)) is cart
    assert root.at_address(id(cart)) is cart
    assert root.at_address(0) is root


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
