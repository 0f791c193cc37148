"""The time of the SQL views does not depend on how many label sets a profile has."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

import phlareweb
from ingest.profiles.prepare import prepare_message
from ingest.profiles.record.record import decode_packed
from ingest.storage.block.writer import BlockIdentity, write_block
from ingest.storage.head.head import Head
from tests.support.archive.stored import MINUTE_NS, MORNING_NS
from tests.support.profiles.pprof_model import ANY_TIME, Profile, Sample

GROUPS = 10_000
STACKS = 3
LABELS = (("__name__", "process_cpu"), ("service_name", "checkout"))


def store(folder: Path, routes: int) -> None:
    """Write a block with ``GROUPS`` sample groups, in profiles of ``routes`` groups. Each sample has its own span."""
    samples = [
        Sample(((f"step_{step}", "app.py", 1),), (1,), (("route", f"/{route}"), ("span_id", f"{route + 1:015x}{step}")))
        for route in range(routes)
        for step in range(STACKS)
    ]
    head = Head(f"01J{routes:023d}", "team-a", "ingester", 0)
    for number in range(GROUPS // routes):
        profile = Profile(samples, (("cpu", "nanoseconds"),), time_ns=MORNING_NS + number * MINUTE_NS)
        prepared = prepare_message(profile.encode(), "team-a", LABELS, ANY_TIME, 0, as_label_sets=True)
        head.append(decode_packed(prepared.record("team-a", 0, prepared.groups)))
    write_block(head.snapshot().content(), BlockIdentity(head.part_id, "team-a", "ingester", 0), folder / "team-a")


def cpu_seconds(folder: Path, query: str) -> float:
    """Return the least CPU time of three runs of a query that counts the samples."""
    with phlareweb.open(folder) as archive:
        archive.duckdb.execute("SET threads = 1")
        seconds = []
        for _ in range(3):
            start = time.process_time()
            assert archive.sql(query).fetchall() == [(GROUPS * STACKS,)]
            seconds.append(time.process_time() - start)
    return min(seconds)


@pytest.mark.slow
@pytest.mark.release
def test_large_profiles_cost_no_more_per_sample(tmp_path: Path) -> None:
    store(tmp_path / "small", 20)
    store(tmp_path / "large", 1000)
    for query in ("SELECT sum(total_value) FROM profiles", "SELECT count(DISTINCT (time, span_id)) FROM samples"):
        assert cpu_seconds(tmp_path / "large", query) < 5 * cpu_seconds(tmp_path / "small", query), query
