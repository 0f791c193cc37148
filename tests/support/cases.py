"""Marks single cases of a parametrized test."""

from collections.abc import Collection, Iterable

import pytest


def for_release(*values: object) -> list[object]:
    """Return cases that only ``.ci/run release`` runs. A tuple has one value per parameter."""
    return [
        pytest.param(*(value if isinstance(value, tuple) else (value,)), marks=pytest.mark.release) for value in values
    ]


def cases(values: Iterable[object], **marked: Collection[object]) -> list[object]:
    """Return the cases of one parameter. Each keyword is a marker, with the values that get it."""
    values = list(values)
    assert all(value in values for some in marked.values() for value in some), "a marked value is no case"
    return [
        pytest.param(value, marks=[getattr(pytest.mark, name) for name, some in marked.items() if value in some])
        for value in values
    ]


def all_for_release_but(values: Iterable[object], *usual: object) -> list[object]:
    """Return the cases of one parameter, of which every run has only ``usual``."""
    values = list(values)
    assert all(value in values for value in usual), "a usual value is no case"
    return cases(values, release=[value for value in values if value not in usual])
