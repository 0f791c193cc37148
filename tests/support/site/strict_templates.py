"""Finds mistakes in the pages' templates that Django would render as nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

import pytest
from django.template.base import FilterExpression, Variable, VariableDoesNotExist
from django.template.context import Context


@contextmanager
def recording_missing_variables() -> Iterator[set[str]]:
    """Yield a set that gets a message for each variable that one of the project's templates needs and lacks.

    ``{% if %}`` and ``{% for %}`` may test a name that the context does not have, and a filter may give a default.
    They may not test a key that a row or other object does not have, because that is how a misspelt key looks.
    """
    missing: set[str] = set()
    original = FilterExpression.resolve

    def resolve(expression: FilterExpression, context: Context, ignore_failures: bool = False) -> object:
        template = context.render_context.template
        if template is not None and _is_checked(template.name or ""):
            has_default = any(function.__name__ == "default" for function, _ in expression.filters)
            if _is_missing(expression.var, context, is_optional=ignore_failures or has_default):
                missing.add(f"{template.name}: {expression.var}")
        return original(expression, context, ignore_failures)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FilterExpression, "resolve", resolve)
        yield missing


def _is_checked(template_name: str) -> bool:
    """The admin's own templates rely on missing variables."""
    return template_name == "base.html" or template_name.startswith("ingest/")


def _is_missing(variable: object, context: Context, is_optional: bool) -> bool:
    if not isinstance(variable, Variable) or not variable.lookups or variable.lookups[0] == "block":
        return False
    try:
        variable.resolve(context)
    except VariableDoesNotExist as error:
        key, owner = error.params
        return not is_optional or _is_misspelt(key, owner)
    return False


def _is_misspelt(key: str, owner: object) -> bool:
    """Return whether ``owner`` has a fixed set of keys, which does not include ``key``."""
    if not owner or isinstance(owner, Context) or key.isdecimal():
        return False
    # Typed contexts are plain dictionaries. Mappings with any keys, such as a query string, have another type.
    return not isinstance(owner, Mapping) or type(owner) is dict
