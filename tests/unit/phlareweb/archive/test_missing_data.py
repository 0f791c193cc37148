"""An archive omits deleted and expired data from every view, and says when recent data may be missing."""

from __future__ import annotations

import fcntl
import json
from pathlib import Path

import pytest

import phlareweb
from ingest.operations.identity import DELETIONS_FOLDER, EXPIRED_BLOCKS_KEY, IDENTITY_KEY, METADATA_FOLDER
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.metrics.block import write_samples
from phlareweb.archive.errors import ArchiveError
from tests.support.archive.stored import MINUTE_NS, MORNING_NS, profile, record_deletion, upload
from tests.support.profiles.stack_model import plain
from tests.support.storage.pushes import Group, Sample
from tests.support.writing.remote_write import named

VIEWS = ("profiles", "whole_profiles", "samples", "gauges", "series", "stacks", "functions", "locations")


@pytest.mark.slow
def test_no_view_shows_the_labels_or_functions_of_a_deleted_profile(tmp_path: Path) -> None:
    labels = (("__name__", "process_cpu"), ("customer", "secret"), ("service_name", "mailer"))
    secret = Group((Sample(plain("main", "secret"), (1, 7)),), 99, MORNING_NS, labels)
    upload(tmp_path / "team-a", [secret, *map(profile, range(3))], 1)

    def shown() -> dict[str, str]:
        with phlareweb.open(tmp_path) as archive:
            return {view: str(archive.sql(f"FROM {view}").fetchall()) for view in VIEWS}

    assert sum("secret" in rows for rows in shown().values()) == 6
    record_deletion(tmp_path, '{customer=~"s.*"}', MORNING_NS, MORNING_NS + 1)
    after = shown()
    assert [view for view, rows in after.items() if "secret" in rows] == []
    assert all("parse" in after[view] for view in ("stacks", "functions"))


def test_only_a_deletion_that_names_a_metric_applies_to_metrics(tmp_path: Path) -> None:
    samples = [(MORNING_NS // 10**6 + 60_000 * minute, float(minute)) for minute in range(3)]
    identity = BlockIdentity(f"01J{0:023d}", "team-a", "ingester", 1)
    write_samples(named({"up;pod=a": samples, "up;pod=b": samples[:1]}), identity, tmp_path / "team-a" / "metrics")
    record_deletion(tmp_path, '{pod="b"}', 0, 2**62)
    record_deletion(tmp_path, 'up{pod!="b"}', MORNING_NS, MORNING_NS + 2 * MINUTE_NS)
    with phlareweb.open(tmp_path) as archive:
        assert archive.sql("SELECT labels['pod'], value FROM metrics ORDER BY ALL").fetchall() == [("a", 2), ("b", 0)]


def test_a_damaged_deletion_is_an_error(tmp_path: Path) -> None:
    record_deletion(tmp_path, "{}", 0, 1)
    next((tmp_path / DELETIONS_FOLDER).glob("*/*")).write_text("{")
    with pytest.raises(ArchiveError, match="cannot be read"):
        phlareweb.open(tmp_path)


def test_a_block_that_retention_has_hidden_is_omitted(tmp_path: Path) -> None:
    [expired], [retained] = (upload(tmp_path / "team-a", [profile(number)], number, replicas=1) for number in (1, 2))
    (tmp_path / METADATA_FOLDER).mkdir()
    (tmp_path / EXPIRED_BLOCKS_KEY).write_text(json.dumps([expired.name]))
    with phlareweb.open(tmp_path) as archive:
        assert archive.sql("SELECT ulid FROM blocks").fetchall() == [(retained.name,)]


def test_a_server_that_runs_and_cannot_be_flushed_causes_a_warning(tmp_path: Path) -> None:
    upload(tmp_path / "bucket" / "team-a", [profile(1)], 1, replicas=1)
    for path in (tmp_path / "bucket" / IDENTITY_KEY, tmp_path / "run" / "up.lock"):
        path.parent.mkdir()
        path.touch()
    phlareweb.open(tmp_path).close()  # warnings are errors
    with path.open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        with pytest.warns(UserWarning, match="the newest stored one is from 2026-12-20 08:01:00 UTC"):
            phlareweb.open(tmp_path).close()
        phlareweb.open(tmp_path, until="2020-01-01").close()
