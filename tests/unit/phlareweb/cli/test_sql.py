"""``phlare sql`` prints the result of a query over stored profiles in every format."""

from __future__ import annotations

import csv
import io
import json
from pathlib import Path

import pyarrow.parquet as pq
import pytest
from click.testing import CliRunner, Result

from phlareweb.cli.main import cli
from phlareweb.cli.sql import sql
from tests.support.archive.stored import profile, upload
from tests.support.profiles.stack_model import plain
from tests.support.storage.pushes import Group, Sample

HOSTILE = "\x1b[2J\u202eevil,\n"
QUERY = "SELECT functions, value, profile_id, time FROM samples JOIN stacks USING (block, stack_id) WHERE type = 'cpu'"


@pytest.fixture(scope="module")
def bucket(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("bucket")
    labels = (("__name__", "process_cpu"), ("service_name", "hostile"))
    upload(folder / "team-a", [Group((Sample(plain("main", HOSTILE), (1, 7)),), time_ns=10**18, labels=labels)], 1)
    upload(folder / "team-a", map(profile, range(9)), 10)
    return folder


def run(bucket: Path, *arguments: str) -> Result:
    return CliRunner().invoke(cli, ["sql", "--data", str(bucket), *arguments])


def test_table_escapes_terminal_control_characters(bucket: Path) -> None:
    shown = run(bucket, "--service=hostile", QUERY)
    assert shown.exit_code == 0, shown.output
    head, row = shown.output.splitlines()
    assert head.split() == ["functions", "value", "profile_id", "time"]
    assert row.isprintable()
    assert " 7  " in row
    assert row.endswith("2001-09-09 01:46:40")


def test_json_and_csv_keep_every_value(bucket: Path) -> None:
    identity = Group(()).profile_id.hex()
    printed = run(bucket, "--service=hostile", "--json", QUERY).output
    assert printed.replace("\n", "").isprintable()
    expected = {"functions": ["main", HOSTILE], "value": 7, "profile_id": identity, "time": "2001-09-09 01:46:40"}
    assert json.loads(printed) == [expected]
    query = "SELECT functions[-1] AS leaf, value, NULL AS nothing FROM (" + QUERY + ")"
    printed = run(bucket, "--service=hostile", "--format=csv", query).output
    assert list(csv.reader(io.StringIO(printed, newline=""))) == [["leaf", "value", "nothing"], [HOSTILE, "7", ""]]
    assert json.loads(run(bucket, "--json", "FROM profiles WHERE false").output) == []
    numbers = run(bucket, "--json", "SELECT unnest(['nan', 'inf', '-inf', '1.5']::DOUBLE[]) AS n").output
    assert json.loads(numbers, parse_constant=pytest.fail) == [{"n": n} for n in ("NaN", "+Inf", "-Inf", 1.5)]


def test_parquet_goes_into_a_file(bucket: Path, tmp_path: Path) -> None:
    file = tmp_path / "out.parquet"
    assert run(bucket, "--service=hostile", "--format=parquet", "-o", str(file), QUERY).exit_code == 0
    assert pq.read_table(file)["value"].to_pylist() == [7]
    for wrong in (["--format=parquet"], ["-o", str(file)]):
        failed = run(bucket, *wrong, QUERY)
        assert failed.exit_code == 2
        assert "must be used together" in failed.output


def test_options_select_the_data_to_read(bucket: Path) -> None:
    options = ("--service=cart", "--type=cpu", "--from=2026-12-20 08:01", "--until=2026-12-20 08:06")
    assert json.loads(run(bucket, "--json", *options, "SELECT count(*) AS n FROM profiles").output) == [{"n": 1}]
    assert run(bucket, "--from=whenever", "FROM profiles").exit_code == 2


def test_a_long_table_ends_with_a_hint(bucket: Path) -> None:
    shown = run(bucket, "FROM range(1001)")
    assert len(shown.stdout.splitlines()) == 1001
    assert "more than 1000 rows" in shown.stderr


def test_errors_are_reported_in_one_sentence(bucket: Path, tmp_path: Path) -> None:
    for place, query, sentence in (
        (bucket, "SELEC 1", 'syntax error at or near "SELEC"'),
        (bucket, "SELECT * FROM profils", "profils"),
        (tmp_path / "nowhere", "FROM profiles", "There is no folder"),
        (bucket, "SELECT 'Gr\udcf6\udcdfe'", r"SELECT 'Gr\xf6\xdfe' is not encoded as UTF-8."),
    ):
        failed = run(place, query)
        assert failed.exit_code == 1
        assert sentence in failed.output
        assert "Traceback" not in failed.output


def test_text_in_another_encoding_is_rejected_by_every_command(bucket: Path) -> None:
    """A Latin-1 terminal sends bytes that are not valid UTF-8, which Python represents as surrogates."""
    failed = run(bucket, "--service=Gr\udcf6\udcdfe", "FROM profiles")
    assert (failed.exit_code, failed.output) == (1, "Error: Gr\\xf6\\xdfe is not encoded as UTF-8.\n")
    failed = CliRunner().invoke(cli, ["top", '{service_name="Gr\udcf6\udcdfe"}'])
    assert failed.exit_code == 2
    assert 'service_name="Gr\\xf6\\xdfe"} is not encoded as UTF-8.' in failed.output


def test_without_a_location_the_servers_data_is_read(bucket: Path) -> None:
    for variable in ("PHLARE_DATA_DIR", "PHLARE_BUCKET_DIR"):
        found = CliRunner().invoke(sql, ["--json", "SELECT count(*) AS n FROM blocks"], env={variable: str(bucket)})
        assert json.loads(found.output) == [{"n": 6}], found.output
