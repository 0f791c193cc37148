"""The check that every Django test applies to the pages' templates finds what Django would render as nothing."""

from types import MappingProxyType

import pytest
from django.template import Context, Template
from django.template.base import FilterExpression

from tests.support.site.strict_templates import recording_missing_variables

#: Django's own method. The automatic fixture would otherwise fail these tests for their deliberate mistakes.
RESOLVE = FilterExpression.resolve
CONTEXT = {"row": {"name": "shop"}, "verdict": None, "given": MappingProxyType({"from": "now-1h"})}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("{{ row.name }}", None),
        ("{{ title }}", "title"),
        ("{{ row.nmae }}", "row.nmae"),
        ("{% if row.nmae %}{% endif %}", "row.nmae"),
        ("{% for name in row.nmaes %}{% endfor %}", "row.nmaes"),
        ("{% if title %}{{ title }}{% endif %}", None),
        ("{% if verdict.text %}{% endif %}", None),
        ("{{ given.until|default:'now' }}", None),
    ],
)
def test_a_missing_variable_is_reported_unless_it_is_optional(source: str, expected: str | None) -> None:
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(FilterExpression, "resolve", RESOLVE)
        with recording_missing_variables() as missing:
            Template(source, name="ingest/page.html").render(Context(CONTEXT))
    assert missing == ({f"ingest/page.html: {expected}"} if expected else set())
