"""A shortened statement keeps its table and its row lock."""

import itertools

import pytest

from ingest.text.statements import short_statement
from phlareweb.agent.integrations.statements import MAX_STATEMENT_LENGTH, normalise_statement

COLUMNS = ['"ping"."owner_id"', 'LENGTH("ping"."body") AS "from"', "EXTRACT(year FROM at)", "(SELECT max(n) FROM tag)"]


@pytest.mark.parametrize("lock", ["", " FOR UPDATE", " FOR NO KEY UPDATE", " for share"])
def test_table_and_lock_survive_the_profiler_and_the_server(lock):
    for column, columns, conditions in itertools.product(COLUMNS, (1, 3, 9, 60), (1, 4, 50)):
        where = " AND ".join(['"ping"."id" = 7'] * conditions)
        text = f'SELECT {", ".join([column] * columns)} FROM "ping" WHERE {where}{lock}'
        sent = normalise_statement(text, "postgresql")
        short = short_statement(sent)
        assert len(sent) <= MAX_STATEMENT_LENGTH
        assert len(short) <= 80
        assert 'FROM "ping" WHERE' in short
        assert short.endswith(lock)


def test_an_update_keeps_its_condition_and_a_short_statement_everything():
    assignments = ", ".join(f"column_{number} = ?" for number in range(20))
    assert short_statement(f"UPDATE item SET {assignments} WHERE id = ?") == "UPDATE item SET … WHERE id = ?"
    assert short_statement("SELECT a, b FROM item") == "SELECT a, b FROM item"
