"""Metric blocks are handled like profile blocks: compacted, rewritten after deletions, and retained by rules."""

import json
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.deletion_records import new_deletion, save_deletion
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue
from ingest.adapters.catalogue.orm_compaction import OrmMetricCompaction
from ingest.adapters.catalogue.orm_metrics import OrmMetricRetention, OrmMetrics
from ingest.adapters.catalogue.rule_shares import rule_shares
from ingest.maintenance.compaction.merger import BlockMerger
from ingest.maintenance.compaction.worker import Compactor, JobResult, Scratch
from ingest.maintenance.retention.service import Retention
from ingest.models import MetricBlockRecord, ProfileDeletion
from ingest.operations.types import Actor
from ingest.profiles.labels.selector import parse_selector
from ingest.query_executor.messages import ReadOp, ReadRequest, distinct_labels
from ingest.query_executor.samples import execute_sample_read
from ingest.storage.block.meta import metrics_folder
from ingest.storage.block.reader import Block
from ingest.storage.block.writer import BlockIdentity
from ingest.storage.merge.samples import compact_metrics
from ingest.storage.metrics.block import SampleBlock, write_samples
from ingest.storage.metrics.samples import merged
from ingest.storage.metrics.series_list import listed_metrics
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.catalogue.compaction import DELAY_NS, GRACE_NS, HELD_NS, START_NS, Clocked, Scene
from tests.support.promql.histograms import Histogram
from tests.support.storage.merging import ulids
from tests.support.writing.native_histograms import decoded_samples_by_kind, named_histograms
from tests.support.writing.remote_write import Spelled, decoded_samples, named

MINUTE_MS = 60_000
START_MS = START_NS // 10**6
EVER = (-(2**62), 2**62)


class ClockedMetrics(Clocked, OrmMetricCompaction):
    """Metrics jobs on a clock that tests control."""


class ClockedRetention(OrmMetricRetention):
    def __init__(self, clock_ns: Callable[[], int]) -> None:
        self._clock_ns = clock_ns

    def now_ns(self) -> int:
        return self._clock_ns()


class Metrics(Scene):
    """A scene with metric blocks."""

    def run(self, job: int) -> JobResult | None:  # type: ignore[override]
        scratch = Scratch(self.folder / "scratch", 0, lambda _: 1 << 40)
        return Compactor(self.jobs, self.bucket, self.merger, scratch, 3600, series_of=listed_metrics).run(job)

    @property
    def jobs(self) -> ClockedMetrics:
        return ClockedMetrics(lambda: self.now_ns)

    def put(self, minutes: range, names: tuple[str, ...] = ("up", "go_gc"), *, are_native: bool = False) -> None:
        """Upload the block of an ingester with a sample of each metric in these minutes."""
        self.heads += 1
        ulid = f"01J{self.heads:023d}"
        samples = {name: [(START_MS + minute * MINUTE_MS, float(minute)) for minute in minutes] for name in names}
        uploads = self.folder / "uploads"
        native = {name: [(time_ms, Histogram(sum=value)) for time_ms, value in some] for name, some in samples.items()}
        meta = write_samples(
            named_histograms(native) if are_native else named(samples),
            BlockIdentity(ulid, "team-a", "ingester", 1),
            uploads,
        )
        for path in (*meta.formats, "meta.json"):
            self.bucket.put(f"{meta.folder}/{ulid}/{path}", uploads / ulid / path)
        OrmCatalogue().add(json.loads(meta.to_json()), meta.folder)

    def blocks(self) -> list[Block]:
        """Return the blocks that queries read."""
        found = []
        for ref in OrmMetrics().blocks("team-a", *EVER):
            folder = self.folder / "read" / ref.part_id
            folder.mkdir(parents=True, exist_ok=True)
            for key in self.bucket.list(f"{ref.prefix}/{ref.part_id}/"):
                self.bucket.download(key, folder / key.rpartition("/")[2])
            found.append(Block.open(folder))
        return found

    def stored(self) -> dict[str, list[int]]:
        """Return the minutes of each metric in these blocks, with duplicates."""
        found: dict[str, list[int]] = {}
        for block in self.blocks():
            held: Spelled = decoded_samples(merged(SampleBlock(block).read((), *EVER)))
            for name, points in held.items():
                found.setdefault(name, []).extend(int(value) for _, value in points)
        return {name: sorted(minutes) for name, minutes in found.items()}

    def delete(self, selector: str) -> ProfileDeletion:
        matchers = parse_selector(selector)
        assert isinstance(matchers, tuple)
        row = save_deletion(
            new_deletion("team-a", matchers, START_NS, START_NS + NS_PER_HOUR), Actor("ada", "192.0.2.1")
        )
        ProfileDeletion.objects.filter(pk=row.pk).update(created_ms=self.now_ns // 10**6)
        self.now_ns += 2 * 60 * 10**9
        return row

    def retain(self, days: int = 2) -> None:
        clock = lambda: self.now_ns  # noqa: E731
        for _ in range(2 * days):
            self.now_ns += DELAY_NS
            records = ClockedRetention(clock)
            Retention(records, self.bucket, HELD_NS, DELAY_NS, clock, GRACE_NS, metrics_folder).round(10**12)


@pytest.fixture
def scene(db: None, tmp_path: Path) -> Metrics:
    made = Metrics(tmp_path, merger=BlockMerger(ulids(100), OrmMetricRetention().limits, compact_metrics))
    for start in (0, 60, 120):
        for _ in range(3):
            made.put(range(start, start + 60))
    return made


def test_replicas_are_deduplicated_and_hours_become_a_day(scene: Metrics) -> None:
    assert set(scene.compact()) == {"done"}
    assert [block.meta.level for block in scene.blocks()] == [2, 2, 2]
    assert scene.stored() == {"up": list(range(180)), "go_gc": list(range(180))}
    scene.now_ns += 4 * NS_PER_DAY
    assert scene.compact() == ["done"]
    assert [block.meta.level for block in scene.blocks()] == [3]
    assert scene.stored() == {"up": list(range(180)), "go_gc": list(range(180))}
    scene.retain()
    assert len(scene.bucket.objects) == 2, "what was merged leaves the bucket"
    MetricBlockRecord.objects.all().delete()
    rebuild_catalogue(scene.bucket, OrmCatalogue(), lambda keys: keys)
    assert [row.level for row in MetricBlockRecord.objects.all()] == [3]


def test_native_histograms_are_compacted_deleted_and_expired_the_same_way(scene: Metrics) -> None:
    def sums() -> dict[str, list[float]]:
        held = decoded_samples_by_kind(one for block in scene.blocks() for one in SampleBlock(block).read((), *EVER))
        return {name: [one.sum for _, one in held[name]] for name in held.keys() & {"wait", "size"}}

    for minutes in (range(40), range(20, 60)):
        scene.put(minutes, ("wait", "size"), are_native=True)
    assert set(scene.compact()) == {"done"}
    assert sums() == {"wait": list(range(60)), "size": list(range(60))}
    assert sum(block.meta.stats.samples for block in scene.blocks()) == 2 * 180 + 2 * 60
    scene.delete("size")
    assert scene.compact() == ["done"]
    assert sums() == {"wait": list(range(60))}
    scene.retain()
    assert sum(key.endswith("histograms.parquet") for key in scene.bucket.objects) == 1


def test_profile_workers_ignore_metrics_jobs(scene: Metrics) -> None:
    [job] = scene.plan()
    assert Clocked(lambda: scene.now_ns).claim(job) is None
    assert scene.jobs.claim(job) is not None


def test_a_deletion_of_metrics_applies_immediately_and_reaches_the_bucket(scene: Metrics) -> None:
    scene.compact()
    before = {block.part_id for block in scene.blocks()}
    scene.delete('{pod=""}')
    scene.delete("absent")
    scene.compact()
    assert {block.part_id for block in scene.blocks()} == before
    row = scene.delete("up")
    deleted = OrmMetrics().deletions("team-a", *EVER)
    assert len(deleted) == 2, "one without a name is for profiles alone"
    blocks = [SampleBlock(block) for block in scene.blocks()]
    request = partial(ReadRequest, tenant="team-a", matchers="[]", start_ns=START_NS, end_ns=START_NS + NS_PER_HOUR)
    assert execute_sample_read(request(ReadOp.SAMPLES, deleted=list(deleted)), blocks, []).rows == 60
    series = execute_sample_read(request(ReadOp.SAMPLE_SERIES, deleted=list(deleted)), blocks, [])
    assert distinct_labels([series]) == [(("__name__", "go_gc"),)]

    assert scene.compact() == ["done"]
    assert scene.stored() == {"up": list(range(60, 180)), "go_gc": list(range(180))}
    assert scene.compact() == [], "nothing is rewritten twice"
    scene.retain()
    scene.compact()
    row.refresh_from_db()
    assert row.removed_ms > 0


def test_metrics_under_a_retention_rule_expire_separately(scene: Metrics, settings) -> None:  # type: ignore[no-untyped-def]
    rules = '{__name__=~"go_.*"} 2d\n{pod=""} 1d'
    settings.LIMITS = replace(settings.LIMITS, compactor_retention_rules=rules)
    assert list(rule_shares("team-a", settings.LIMITS, scene.bucket)) == [
        '{__name__=~"go_.*"} 2d: this rule applies to no stored profiles.',
        '{pod=""} 1d: this rule applies to no stored profiles.',
        '{__name__=~"go_.*"} 2d: this rule applies to 50.0% of the stored samples of metrics; '
        "100.0% of those are older than its period.",
    ]
    scene.compact()
    assert sorted(row.retention_rule for row in MetricBlockRecord.objects.filter(state="kept")) == [
        "", "", "", *['{__name__=~"go_.*"}'] * 3
    ]  # fmt: skip
    scene.retain(days=4)
    assert scene.stored() == {"up": list(range(180))}
