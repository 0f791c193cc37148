"""Invalid queries that would crash or stall the parser are rejected before parsing."""

from __future__ import annotations

import pytest

from ingest.promql.series import QuerySyntaxError
from ingest.promql.syntax import parse


@pytest.mark.timeout(20)
@pytest.mark.parametrize(
    ("text", "says"),
    [
        pytest.param("(" * 300 + "up" + ")" * 300, "250 operators", id="nested"),
        pytest.param('\\"' + "(" * 300 + "up" + ")" * 300, "250 operators", id="nested after an escaped quote"),
        pytest.param('"' + '\\"' * 30_000, "invalid query", id="a text without its end"),
    ],
)
def test_pathological_query_is_rejected_quickly(text: str, says: str) -> None:
    with pytest.raises(QuerySyntaxError, match=says):
        parse(text)


def test_brackets_and_operators_within_text_do_not_count() -> None:
    assert parse(f"up{{a=\"{'(+' * 300}\", b='\\'{'(' * 300}'}}")
