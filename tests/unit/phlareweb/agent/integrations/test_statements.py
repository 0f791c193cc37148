"""No literal or comment survives in a normalised statement."""

from __future__ import annotations

import sqlite3
from contextlib import closing

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from phlareweb.agent.integrations.statements import (
    MAX_STATEMENT_LENGTH,
    MAX_STATEMENTS,
    OTHER_STATEMENTS,
    StatementCache,
    normalise_statement,
)

#: Only literals and comments contain the characters Z and 7.
SECRETS = st.lists(
    st.sampled_from(["Z", " Z ", *"'\"`\\\n\r#[]$.?", "--", "/*", "*/", "$$", "$A$", "%s", "\\'"]), max_size=6
).map(lambda parts: "Z" + "".join(parts))
NUMBERS = st.sampled_from(["7", "-77", "7.7", ".7", "7.", "7e7", "7.7E-7", "0x7F", "7_777", "x'77'"])


def doubled(quote: str, prefix: str = "") -> st.SearchStrategy[str]:
    return SECRETS.map(lambda text: prefix + quote + text.replace(quote, 2 * quote) + quote)


def escaped(quote: str, prefix: str = "") -> st.SearchStrategy[str]:
    return SECRETS.map(lambda text: prefix + quote + text.replace("\\", "\\\\").replace(quote, "\\" + quote) + quote)


def enclosed(start: str, end: str, without: str) -> st.SearchStrategy[str]:
    return SECRETS.map(lambda text: start + "".join(one for one in text if one not in without) + end)


LITERALS = {
    "postgresql": [
        *(doubled("'", prefix) for prefix in ("", "U&", "date", "date ")),
        *(escaped("'", prefix) for prefix in ("", "E", "e'Z'\n")),
        *(enclosed("$$", "$$", "$"), enclosed("$a$", "$a$", ""), enclosed("$€$", "$€$", "")),
    ],
    "mysql": [
        style(quote, prefix) for style in (doubled, escaped) for quote in "'\"" for prefix in ("", "_utf ", "a--")
    ],
    "sqlite": [doubled("'"), doubled('"')],
}
COMMENTS = {
    "postgresql": [enclosed("--", "\r", "\r\n"), enclosed("/*", " */", "*"), enclosed("/* /* Z */", " */", "*")],
    "mysql": [enclosed("-- ", "\n", "\n"), enclosed("#", "\n", "\n"), enclosed("/*!'", "' */", "'\\")],
    "sqlite": [enclosed("--", "\n", "\n"), enclosed("/*/*", "*/", "*")],
}
NAMES = {"postgresql": ["a", '"it\'s"', "a$b"], "mysql": ["a", "`it's`"], "sqlite": ["a", "[it's]", 't."--"']}


@pytest.mark.parametrize("dialect", LITERALS)
@given(data=st.data())
def test_no_literal_or_comment_survives(dialect: str, data: st.DataObject) -> None:
    value = st.one_of(*LITERALS[dialect], NUMBERS, st.sampled_from(NAMES[dialect]))
    operator = st.sampled_from([",", "=", "||", " LIKE ", " IS DISTINCT\n FROM ", ") OR ("])
    parts = data.draw(st.lists(st.tuples(value, st.one_of(st.just(""), *COMMENTS[dialect]), operator), max_size=5))
    text = "SELECT (" + "".join(map("".join, parts)) + "7)"

    for statement in (text, text[: data.draw(st.integers(0, len(text)))]):
        assert not set("Z7") & set(normalise_statement(statement, dialect) + normalise_statement(statement, "unknown"))


#: Values as people type them, with any number of quotes.
UNESCAPED = st.lists(
    st.sampled_from(["Z", "Z", "7", " ", "'", "'", "''", *'"\\\n,.@-()=', " and ", "--"]), max_size=8
).map("".join)
HAND_BUILT = [
    "SELECT a FROM t WHERE a = '{}' AND b = '{}' AND c LIKE '%{}%'",
    "SELECT a FROM t\nWHERE a = '{}'\nOR b IN ('{}',\n'{}')",
    "INSERT INTO t VALUES ('{}', '{}', '{}')",
    'UPDATE t SET a = "{}", b = \'{}\' WHERE c = "{}"',
    "SELECT '{}', '{}', '{}'",
    "DELETE FROM t WHERE a = {} AND b = '{}' LIMIT {}",
]


@settings(max_examples=200)
@given(st.sampled_from(HAND_BUILT), st.tuples(UNESCAPED, UNESCAPED, UNESCAPED))
def test_no_value_survives_that_was_inserted_without_escaping(template: str, values: tuple[str, ...]) -> None:
    text = template.format(*values)
    with closing(sqlite3.connect(":memory:")) as connection:
        connection.execute("CREATE TABLE t (a, b, c)")
        try:
            has_failed = not connection.execute(text)
        except sqlite3.Error:
            has_failed = True

    assert not set("Z7") & set(normalise_statement(text, "sqlite", has_failed))
    for dialect in (*LITERALS, "unknown"):
        assert not set("Z7") & set(normalise_statement(text, dialect, has_failed=True))


@pytest.mark.parametrize("dialect", LITERALS)
@given(st.lists(st.text("Z' .@", max_size=8), min_size=3, max_size=3))
def test_quotes_in_doubt_cut_a_statement_even_if_its_error_comes_later(dialect: str, values: list[str]) -> None:
    text = "SELECT a FROM t WHERE a = 'Z{}' AND b = 'Z{}' AND c = 'Z{}'".format(*values)

    assert "Z" not in normalise_statement(text, dialect)


@pytest.mark.parametrize(
    ("text", "statement"),
    [
        ("CREATE USER app IDENTIFIED BY Z", "CREATE USER app IDENTIFIED ..."),
        ("ALTER USER app IDENTIFIED WITH plugin AS Z REPLACE Z", "ALTER USER app IDENTIFIED ..."),
        ('ALTER ROLE app WITH PASSWORD "Z"', "ALTER ROLE app WITH PASSWORD ..."),
        ("ALTER ROLE app SET app.salt TO Z", "ALTER ROLE app SET ..."),
        ("CHANGE MASTER TO MASTER_PASSWORD = Z", "CHANGE MASTER TO MASTER_PASSWORD ..."),
        ("/* open */ pragma main.rekey(Z)", "pragma main.rekey ..."),
        ("PRAGMA key=Z", "PRAGMA key ..."),
        ("ATTACH 'a.db' AS a KEY Z", "ATTACH ? AS a KEY ..."),
        ("SELECT 1; SET LOCAL app.user TO Z", "SELECT ?; SET LOCAL app.user ..."),
        ("SET ROLE Z", "SET ROLE ..."),
        ("SET @a := Z", "SET @a ..."),
        ("PRAGMA foreign_keys", "PRAGMA foreign_keys"),
        ("UPDATE t SET password = ? WHERE key = ?", "UPDATE t SET password = ? WHERE key = ?"),
        ("CREATE TABLE t (a int PRIMARY KEY, b int)", "CREATE TABLE t (a int PRIMARY KEY, b int)"),
    ],
)
def test_passwords_and_settings_without_quotes_are_removed(text: str, statement: str) -> None:
    assert {normalise_statement(text, dialect) for dialect in LITERALS} == {statement}


@given(SECRETS)
def test_a_string_that_sqlite_quoted_is_one_literal(secret: str) -> None:
    with closing(sqlite3.connect(":memory:")) as connection:
        [(literal,)] = connection.execute("SELECT quote(?)", [secret])

    assert normalise_statement(f"SELECT {literal} FROM t", "sqlite") == "SELECT ? FROM t"


@pytest.mark.parametrize(
    ("dialect", "text", "statement"),
    [
        ("postgresql", 'SELECT "a1", t2.b\n FROM t2 WHERE c = $1::int', 'SELECT "a1", t2.b FROM t2 WHERE c = ?::int'),
        ("postgresql", "a IN (%s, %(b)s, -3) AND b = ANY(ARRAY[1,2]) /* x */", "a IN (?) AND b = ANY(ARRAY[?])"),
        ("postgresql", "INSERT INTO t (a, b) VALUES (1, NULL), (true, 'x')", "INSERT INTO t (a, b) VALUES (?)"),
        ("postgresql", 'RELEASE SAVEPOINT "s1403_x12"', "RELEASE SAVEPOINT ?"),
        ("postgresql", "CASE WHEN (id = 1) THEN 2 WHEN (id = 3) THEN 4 END", "CASE WHEN (id = ?) THEN ? END"),
        ("mysql", "SELECT `a` FROM t WHERE b = \"x\" AND c = 'it\\'s'", "SELECT `a` FROM t WHERE b = ..."),
        ("sqlite", 'SELECT "t"."a" FROM "t" WHERE b = "x" OR c = :c', 'SELECT "t"."a" FROM "t" WHERE b = ? OR c = ?'),
        ("sqlite", "a LIKE %s ESCAPE '\\' LIMIT 21", "a LIKE ? ESCAPE ? LIMIT ?"),
        ("sqlite", f"SELECT id{', t.column' * 20} FROM t WHERE id = ?", "SELECT id, ... FROM t WHERE id = ?"),
        ("postgresql", "a = 'x'::text AND b LIKE 'y'\nORDER BY c", "a = ?::text AND b LIKE ? ORDER BY c"),
        ("oracle", "SELECT 1, q'[it's]' FROM dual", "SELECT ? ..."),
    ],
)
def test_the_structure_of_a_statement_remains(dialect: str, text: str, statement: str) -> None:
    assert normalise_statement(text, dialect) == statement


def test_statements_are_bounded_in_length_and_number() -> None:
    statements = StatementCache()
    assert len(statements.get("SELECT " + "a + " * 10**6, "sqlite")) == MAX_STATEMENT_LENGTH

    distinct = {statements.get(f"SELECT 1 FROM t{number}", "sqlite") for number in range(2 * MAX_STATEMENTS)}

    assert len(distinct) == MAX_STATEMENTS
    assert OTHER_STATEMENTS in distinct
    assert statements.get("SELECT 2 FROM t0", "sqlite") == "SELECT ? FROM t0"
