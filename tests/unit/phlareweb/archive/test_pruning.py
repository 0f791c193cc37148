"""The arguments of ``phlareweb.open`` decide which files it reads; other files may be missing or damaged."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import duckdb
import pytest

import phlareweb
from ingest.storage.block import writer
from phlareweb.archive.errors import ArchiveError
from tests.support.archive.stored import STACKS, merge, profile, upload

ROOT = Path(__file__).resolve().parents[4]


def only(service: str, numbers: range) -> list[Any]:
    return [one for one in map(profile, numbers) if ("service_name", service) in one.labels]


def lose(block: Path, *names: str) -> None:
    for name in names:
        (block / f"{name}.parquet").write_bytes(b"lost")


@pytest.mark.parametrize(
    "wanted",
    [
        {"service": "cart"},
        {"profile_type": "process_cpu:cpu:nanoseconds:cpu:nanoseconds", "service": "cart"},
        {"until": "2026-12-20 09:00"},
        {"until": datetime(2026, 12, 20, 9, tzinfo=UTC)},
        {"until": "2026-12-20T10:00+01:00"},
        {"tenant": "team-a"},
    ],
)
def test_unneeded_files_are_not_opened(wanted: dict[str, Any], tmp_path: Path) -> None:
    upload(tmp_path / "team-a", only("cart", range(60)), 1)
    folder = tmp_path / ("team-b" if "tenant" in wanted else "team-a")
    for other in upload(folder, only("mail", range(60, 120)), 10):
        lose(other, "profiles", "stacks", "locations", "functions")
        meta = other / "meta.json"
        meta.write_text(meta.read_text().replace("team-a", folder.name))
    with phlareweb.open(tmp_path, **wanted) as stored:
        rows = stored.arrow("SELECT * FROM samples JOIN stacks USING (block, stack_id) WHERE type = 'cpu'")
        assert rows.num_rows == 20 * len(STACKS)
        assert set(rows["service_name"].to_pylist()) == {"cart"}


def test_the_range_cuts_inside_of_blocks(tmp_path: Path) -> None:
    upload(tmp_path / "team-a", map(profile, range(120)), 1)
    with phlareweb.open(tmp_path, since="2026-12-20 08:30", until="2026-12-20 08:40", profile_type="cpu") as stored:
        found = stored.sql("SELECT min(time)::VARCHAR, max(time)::VARCHAR, count(*) FROM profiles").fetchall()
        assert found == [("2026-12-20 08:30:00", "2026-12-20 08:39:00", 10)]


@pytest.mark.parametrize("chosen", [slice(-1), slice(None), slice(-1, None)], ids=["whole", "mixed", "empty"])
@pytest.mark.parametrize("service", ["cart", "checkout", "mail"])
@pytest.mark.generated
def test_a_service_in_a_shared_block_has_its_part_of_the_tree(
    service: str, chosen: slice, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(writer, "APART_ROWS", 10)  # each service has row groups of its own
    groups = [replace(one, samples=one.samples[chosen]) for one in map(profile, range(60))]
    merge(tmp_path / "team-a", upload(tmp_path / "team-a", groups, 1), 100)
    query = (
        f"SELECT functions, sum(value) FROM samples JOIN stacks USING (block, stack_id) "
        f"WHERE service_name = '{service}' GROUP BY functions ORDER BY functions"
    )
    with phlareweb.open(tmp_path) as everything, phlareweb.open(tmp_path, service=service) as narrow:
        assert narrow.sql(query).fetchall() == everything.sql(query).fetchall()
        assert len(narrow.sql(query).fetchall()) == len(STACKS[chosen])
        assert narrow.arrow("SELECT * FROM alone_rows").num_rows < everything.arrow("SELECT * FROM alone_rows").num_rows


def test_unreadable_block_gets_a_warning_and_the_others_are_read(tmp_path: Path) -> None:
    damaged, later, _ = upload(tmp_path / "team-a", map(profile, range(60)), 1)
    (damaged / "meta.json").write_text("{")
    meta = later / "meta.json"
    meta.write_text(meta.read_text().replace('"version": 1', '"version": 9'))
    with (
        pytest.warns(UserWarning, match=f"{damaged.name}/meta.json is damaged"),
        pytest.warns(UserWarning, match=f"{later.name}/meta.json has format version 9"),
        phlareweb.open(tmp_path, profile_type="cpu") as stored,
    ):
        assert stored.arrow("profiles").num_rows == 60


@pytest.mark.parametrize("service", [None, "cart"])
def test_a_damaged_file_that_is_needed_is_named(service: str | None, tmp_path: Path) -> None:
    damaged, *_ = upload(tmp_path / "team-a", map(profile, range(6)), 1)
    lose(damaged, "profiles")
    with (
        pytest.raises((ArchiveError, duckdb.Error), match=f"{damaged.name}/profiles.parquet"),
        phlareweb.open(tmp_path, service=service) as stored,
    ):
        stored.arrow("profiles")


def test_user_text_cannot_inject_sql(tmp_path: Path) -> None:
    upload(tmp_path / "team-a", map(profile, range(3)), 1)
    with phlareweb.open(tmp_path, service="cart' OR 'a' = 'a") as stored:
        assert stored.arrow("profiles").num_rows == 0


def test_invalid_time_is_rejected_with_an_example(tmp_path: Path) -> None:
    with pytest.raises(ArchiveError, match="'yesterday' is not a time: write it as 2026-12-20 08:00"):
        phlareweb.open(tmp_path, since="yesterday")


@pytest.mark.parametrize("name", ["pandas", "polars"])
def test_a_missing_library_is_named_with_the_command_that_installs_it(
    name: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, name, None)
    with phlareweb.open(tmp_path) as stored, pytest.raises(ArchiveError, match=f"-m pip install {name}$"):
        getattr(stored, name)("profiles")


def test_package_imports_the_archive_reader_lazily() -> None:
    code = (
        "import sys; before = set(sys.modules); import phlareweb; print(len(set(sys.modules) - before)); "
        "phlareweb.open; print('phlareweb.archive.reader' in sys.modules, 'django' in sys.modules)"
    )
    done = subprocess.run([sys.executable, "-S", "-c", code], cwd=ROOT, capture_output=True, text=True, check=True)
    assert done.stdout.split() == ["1", "True", "False"]
