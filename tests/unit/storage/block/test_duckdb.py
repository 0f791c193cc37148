"""The block format is open: plain SQL over the files gives the same results as the database.

Queries that were written for blocks of earlier versions still work.
"""

from pathlib import Path

import duckdb
import pytest

from ingest.profiles.labels.selector import Matcher
from ingest.storage.block import stack_totals
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from ingest.storage.merge.compact import compact
from phlareweb.common.time_units import NS_PER_DAY
from tests.support.archive.stored import queries
from tests.support.profiles.stack_model import Location, plain
from tests.support.storage.merging import ulids
from tests.support.storage.pushes import Group, Sample, by_names, push, read_stacks

ULID = "01J0000000000000000000BLOK"
TOP_FUNCTIONS = """
WITH RECURSIVE
merged AS (  -- the values of all matching profiles, per stack
    SELECT stack_id, sum(value)::BIGINT AS value
    FROM (
        SELECT unnest(stack_ids) AS stack_id, unnest("values") AS value
        FROM 'BLOCK/profiles.parquet' JOIN 'BLOCK/series.parquet' USING (series_index)
        WHERE service_name = 'checkout' AND labels['__type__'] = 'cpu'
    )
    GROUP BY stack_id
),
way AS (  -- every location from the leaf of a stack to its root
    SELECT m.stack_id, m.value, s.location_id, s.parent_id, true AS is_leaf
    FROM merged m JOIN 'BLOCK/stacks.parquet' s USING (stack_id)
    UNION ALL
    SELECT w.stack_id, w.value, s.location_id, s.parent_id, false
    FROM way w JOIN 'BLOCK/stacks.parquet' s ON s.stack_id = w.parent_id
),
lines AS (  -- the functions of a location; number 1 is the innermost
    SELECT location_id, unnest(lines).function_id AS function_id, generate_subscripts(lines, 1) AS number
    FROM 'BLOCK/locations.parquet'
),
per_stack AS (
    SELECT stack_id, name, any_value(value) AS value, bool_or(is_leaf AND number = 1) AS is_self
    FROM way JOIN lines USING (location_id) JOIN 'BLOCK/functions.parquet' USING (function_id)
    GROUP BY stack_id, name
)
SELECT name, coalesce(sum(value) FILTER (WHERE is_self), 0)::BIGINT AS self, sum(value)::BIGINT AS total
FROM per_stack
GROUP BY name
ORDER BY self DESC, name
LIMIT 10;
"""
OVER_TIME = """
SELECT time_bucket(INTERVAL 15 seconds, make_timestamp_ns(time_ns)) AS bucket, sum(total_value) / 1e9 AS cpu_seconds
FROM 'BLOCK/profiles.parquet' JOIN 'BLOCK/series.parquet' USING (series_index)
WHERE service_name = 'checkout' AND labels['__type__'] = 'cpu'
GROUP BY bucket
ORDER BY bucket;
"""
LARGEST_PROFILE = """
WITH RECURSIVE
profile AS (
    SELECT unnest(stack_ids) AS stack_id, unnest("values") AS value
    FROM (SELECT * FROM 'BLOCK/profiles.parquet' ORDER BY total_value DESC LIMIT 1)
),
named AS (
    SELECT location_id, list_aggregate(list_reverse(list(name ORDER BY number)), 'string_agg', ';') AS frames
    FROM (
        SELECT location_id, unnest(lines).function_id AS function_id, generate_subscripts(lines, 1) AS number
        FROM 'BLOCK/locations.parquet'
    ) JOIN 'BLOCK/functions.parquet' USING (function_id)
    GROUP BY location_id
),
way AS (
    SELECT stack_id, value, stack_id AS node, '' AS path FROM profile
    UNION ALL
    SELECT w.stack_id, w.value, s.parent_id, concat_ws(';', n.frames, nullif(w.path, ''))
    FROM way w JOIN 'BLOCK/stacks.parquet' s ON s.stack_id = w.node LEFT JOIN named n USING (location_id)
)
SELECT path, value FROM way WHERE node = 0 ORDER BY value DESC LIMIT 20;
"""


@pytest.fixture(scope="module")
def head() -> Head:
    head = Head(ULID, "team-a", "ingester-1", 5)
    inlined = Location((("inner", "a.go", 1), ("outer", "a.go", 2)))
    stacks = [
        plain("main", "work", "parse"), plain("main", "work"), plain("main", "work", "parse", "work", "parse"),
        (*plain("main"), inlined), plain("main", "idle"), plain("init"),
    ]  # fmt: skip
    for number in range(12):
        service = ("checkout", "cart")[number % 2]
        labels = (("__name__", "process_cpu"), ("service_name", service))
        found = tuple(Sample(stack, (number + at + 1, (number + at + 1) * 1000)) for at, stack in enumerate(stacks))
        head.append(push(Group(found, number, number, labels)))
    return head


@pytest.fixture(scope="module", params=["of an ingester", "merged", "merged, with totals"])
def block(request: pytest.FixtureRequest, head: Head, tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("blocks")
    write_block(head.snapshot().content(), BlockIdentity(ULID, "team-a", "ingester-1", 5), directory)
    if request.param == "of an ingester":
        return directory / ULID
    with pytest.MonkeyPatch.context() as patch:
        if request.param == "merged, with totals":
            patch.setattr(stack_totals, "MIN_SAMPLES", 1)
        [merged] = compact([Block.open(directory / ULID)], NS_PER_DAY, directory, ulids())
    return directory / merged.ulid


def run(text: str, block: Path) -> list[tuple[object, ...]]:
    with duckdb.connect() as connection:
        return connection.execute(text.replace("BLOCK", str(block))).fetchall()


def expected_functions(head: Head) -> list[tuple[str, int, int]]:
    """Self and total per function over the CPU time of one service, a function counting once per stack."""
    matchers = [Matcher("service_name", "=", "checkout"), Matcher("__type__", "=", "cpu")]
    own: dict[str, int] = {}
    total: dict[str, int] = {}
    for names, value in by_names(read_stacks(head, matchers)).items():
        own[names[-1]] = own.get(names[-1], 0) + value
        for name in set(names):
            total[name] = total.get(name, 0) + value
    return sorted(((name, own.get(name, 0), total[name]) for name in total), key=lambda row: (-row[1], row[0]))


def test_the_top_functions_of_a_service_are_the_same_in_sql(head: Head, block: Path) -> None:
    found = run(TOP_FUNCTIONS, block)
    assert found == expected_functions(head)[:10]
    assert len(found) == 7


def test_a_time_series_and_the_documented_queries_work_on_a_block(block: Path) -> None:
    [(_, seconds)] = run(OVER_TIME, block)
    assert isinstance(seconds, float)
    found = run(queries()["Without phlareweb"], block)
    assert sorted(row[:3] for row in found) == [
        (f"process_cpu:{kind}:cpu:nanoseconds", service, 6)
        for kind in ("cpu:nanoseconds", "samples:count")
        for service in ("cart", "checkout")
    ]


def test_the_stacks_of_a_profile_are_the_same_in_sql(head: Head, block: Path) -> None:
    found = run(LARGEST_PROFILE, block)
    last = [Matcher("__type__", "=", "cpu")]
    expected = by_names(read_stacks(head, last, 11, 12))
    assert dict(found) == {";".join(names): value for names, value in expected.items()}


def test_a_profile_id_is_the_sixteen_bytes_of_the_identity(block: Path) -> None:
    rows = run("SELECT DISTINCT lower(hex(profile_id)) FROM 'BLOCK/profiles.parquet'", block)
    assert {name for (name,) in rows} == {Group((), number).profile_id.hex() for number in range(12)}


def test_the_columns_have_the_types_of_the_document(block: Path) -> None:
    rows = run("SELECT column_name, column_type FROM (DESCRIBE SELECT * FROM 'BLOCK/profiles.parquet')", block)
    assert dict(rows) == {
        "series_index": "UINTEGER", "profile_id": "BLOB", "time_ns": "BIGINT",
        "duration_ns": "BIGINT", "period": "BIGINT", "total_value": "BIGINT",
        "stack_ids": "UINTEGER[]", "values": "BIGINT[]",
    }  # fmt: skip
