"""A query that reads sums returns what it would return from the profiles, whatever has happened to them."""

import json
import random
import shutil
from collections import Counter
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec
import pytest
from django.conf import settings

from ingest.adapters.catalogue.catalogue_rebuild import rebuild_catalogue
from ingest.adapters.catalogue.orm_sums import OrmSums
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.read_path.block_cache import BlockCache
from ingest.jobs.compaction import carry_out_all
from ingest.maintenance.compaction.worker import Compactor
from ingest.maintenance.sums import builder, plan
from ingest.maintenance.sums.service import GRACE_MS, LEASE_MS
from ingest.models import BlockRecord, SumRecord
from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.querier import period_cache, sum_periods
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.storage.merge.bounds import Bounds
from ingest.storage.merge.duplicates import NO_ROWS
from ingest.wiring import compaction, processes
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.reference import Condition, Model, Query
from tests.support.model.workload import (
    ALLOCATED,
    COUNTERS,
    CPU,
    DAY_MS,
    GAUGES,
    HOUR_MS,
    SERVICES,
    Fleet,
    Profile,
    push_request,
)
from tests.support.profiles.stack_model import read_profile

pytestmark = pytest.mark.django_db

MIDNIGHT_MS = 20_000 * DAY_MS
START_MS, END_MS = MIDNIGHT_MS - 3 * HOUR_MS, MIDNIGHT_MS + 3 * HOUR_MS
#: The margins with which a range has both days.
WHOLE_DAYS = (-21 * HOUR_MS, -21 * HOUR_MS)
#: The margins with which it has the four days after the midnight.
FOUR_DAYS = (3 * HOUR_MS, 3 * HOUR_MS - 4 * DAY_MS)


def with_leaves_only(profile: Profile) -> Profile:
    return replace(profile, samples=tuple(replace(sample, stack=sample.stack[-1:]) for sample in profile.samples))


class Site:
    """Six hours around a midnight. Profiles are missing at random, so gauges have holds of all lengths."""

    def __init__(self, deployment: InProcessDeployment, seed: int, share: float) -> None:
        self.deployment, self.rng, self.ledger = deployment, random.Random(seed), Model()
        fleet = Fleet(self.rng)
        profiles = [profile for at in range(START_MS, END_MS, HOUR_MS) for profile in fleet.run(at, at + HOUR_MS)]
        self.rng.shuffle(profiles)
        profiles = [with_leaves_only(one) if one.labels["service_name"] == SERVICES[0] else one for one in profiles]
        self.pushed, self.late = profiles[: int(share * len(profiles))], profiles[-20:]
        deployment.advance_to(END_MS + 6 * HOUR_MS)
        self.push(self.pushed)

    def push(self, profiles: list[Profile]) -> None:
        self.ledger.push(profiles)
        for at in range(0, len(profiles), 100):
            self.deployment.push(push_request(profiles[at : at + 100]))

    def flush(self) -> None:
        for ingester in INGESTERS:
            self.deployment.flush(ingester, evict=True)

    def settle(self) -> None:
        self.flush()
        self.deployment.compact()
        self.update_sums()

    def finish_days(self) -> None:
        """Settle so late that the gauges of both days are final."""
        self.deployment.advance_to(END_MS + 4 * DAY_MS)
        self.settle()

    def update_sums(self, after_ms: int = GRACE_MS) -> int:
        self.deployment.now_ms += after_ms
        return compaction.get_sum_maintenance().run()

    def files(self, name: str = "*.*") -> list[Path]:
        return sorted(self.deployment.bucket.glob(f"*/sums/*/*/{name}"))

    def check(self, kind: str = CPU, selector: str = "{}", margins_ms=(0, 0), hours=1, by=("version",)) -> Counter[str]:
        """Compare the results with and without sums. Return how many blocks of each kind the former read."""
        range_ms = START_MS + margins_ms[0], END_MS - 1 - margins_ms[1]
        sel = Selection((DEFAULT_TENANT,), parse_selector(selector), parse_profile_type(kind), *range_ms)
        querier, catalogue, network = processes.get_querier(), processes.get_catalogue(), self.deployment.network
        expected, before = results(querier.over(catalogue, catalogue.deletions), sel, hours, by), network.reads.copy()
        exact, averages = results(querier, sel, hours, by)
        assert exact == expected[0]
        assert averages == pytest.approx(expected[1], rel=1e-12, abs=1e-3)
        return network.reads - before

    def check_randomly(self) -> None:
        choice = self.rng.choice
        selectors = ["{}", '{version="1.0"}', f'{{service_name="{SERVICES[0]}"}}', '{route!="/cart"}', '{pod=~".*1"}']
        for kind in (choice(COUNTERS), choice(GAUGES)):
            self.check(kind)
            self.check(kind, choice(selectors[:2]), WHOLE_DAYS, choice([1, 5, 48]))
            self.check(kind, choice(selectors), hours=choice([5, 7, 25]) / 60)
            margins_ms = [choice([0, HOUR_MS, -DAY_MS, self.rng.randrange(HOUR_MS)]) for _ in range(2)]
            self.check(kind, choice(selectors), margins_ms, choice([1, 2, 5]), choice([(), ("route",), ("version",)]))


def results(querier: Querier, sel: Selection, hours: float, by: tuple[str, ...]) -> tuple[list, dict]:
    """Return the integer results of each kind of query, and those that are floats."""
    step_ms = round(hours * HOUR_MS)
    stacks, totals = querier.merge_by_location(replace(sel, adds_up=True)), querier.totals(sel, step_ms, by, True)
    lines = querier.select_series(
        replace(sel, start_ms=min(sel.end_ms, sel.start_ms + step_ms - 1)), step_ms, by, None, True
    )
    listed, table = querier.series(sel, ("service_name", *by)), totals.value
    cells = zip(table.group, table.step, table.leaf, table.total, strict=True)
    exact = [read_profile(stacks.value), listed.value]
    exact += [(table.groups[group], step, table.leaves[leaf], total) for group, step, leaf, total in cells]
    exact += [(result.profiles, result.sources.complete) for result in (stacks, totals, lines, listed)]
    points = (
        (line.labels, *point) for line in lines.value for point in zip(line.timestamps_ms, line.values, strict=True)
    )
    return exact, {(labels, time_ms): value for labels, time_ms, value in points}


@pytest.fixture
def step_blocks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(builder, "MIN_STEP_ROWS", 1)


@pytest.fixture
def daily_periods(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sum_periods, "PERIOD_DAYS", (1,))
    monkeypatch.setattr(sum_periods, "MIN_RUN_DAYS", 1)


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with in_process(tmp_path, START_MS) as deployment:
        yield Site(deployment, seed=0, share=0.04)


@pytest.mark.slow
@pytest.mark.usefixtures("step_blocks", "daily_periods")
@pytest.mark.parametrize(("seed", "share"), [(1, 0.5), (2, 0.05)])
@pytest.mark.generated
def test_sums_agree_with_profiles_before_and_after_each_update(tmp_path: Path, seed: int, share: float) -> None:
    with in_process(tmp_path, START_MS) as deployment:
        site = Site(deployment, seed, share)
        site.settle()
        deletion = Query("", (Condition("version", "=", "1.0"),), START_MS + HOUR_MS // 2, START_MS + HOUR_MS - 1)
        late = [profile for profile in site.late + site.pushed[:20] if profile.time_ms // HOUR_MS % 24 in (23, 1)]
        for operation in (
            lambda: site.push(late),
            site.flush,
            lambda: list(carry_out_all()),
            site.update_sums,
            lambda: deployment.delete(deletion),
            site.finish_days,
            lambda: deployment.expire(MIDNIGHT_MS),
        ):
            operation()
            site.check_randomly()
        site.update_sums()
        for kind in (CPU, GAUGES[0]):
            assert site.check(kind, margins_ms=(3 * HOUR_MS, 0)).keys() == {"sums"}


@pytest.mark.slow
@pytest.mark.usefixtures("step_blocks")
def test_step_blocks_serve_aligned_steps_and_single_frames_and_are_rebuilt(site: Site) -> None:
    flat, deep = (f'{{service_name="{name}"}}' for name in SERVICES[:2])
    site.settle()
    stored = site.files("profiles.parquet")
    for file in stored:
        if all(file.parent.name not in day.manifest.blocks for day in OrmSums().days(DEFAULT_TENANT).values()):
            file.write_bytes(bytes(200) + file.read_bytes()[200:])
    assert site.check(CPU, flat, hours=1 / 12)["profiles"]
    assert [site.update_sums() for _ in range(3)] == [2, 2, 0]
    assert len(site.files("profiles.parquet")) == len(stored)
    for minutes in (5, 25, 90):
        assert site.check(CPU, flat, hours=minutes / 60, by=("route",)).keys() == {"sums"}
    assert site.check(CPU, deep, hours=1 / 12)["profiles"]
    assert site.check(CPU, flat, margins_ms=(60_000, 0), hours=1 / 12)["profiles"]


@pytest.mark.slow
@pytest.mark.usefixtures("step_blocks")
def test_sums_are_removed_with_their_profiles_even_without_compaction(site: Site) -> None:
    site.settle()
    assert site.files()
    assert site.update_sums() == 0
    settings.INGEST = replace(settings.INGEST, compaction_enabled=False)
    site.deployment.expire(END_MS + HOUR_MS)
    site.update_sums()
    site.update_sums()
    assert (site.files(), SumRecord.objects.count()) == ([], 0)


@pytest.mark.slow
def test_damaged_or_missing_sums_are_not_used_and_are_rebuilt(site: Site, tmp_path: Path) -> None:
    site.deployment.network._blocks = BlockCache(blocks_bucket(), None, tmp_path / "copies", 1 << 30)  # as with S3
    site.settle()
    first, second = site.files("profiles.parquet")
    first.write_bytes(bytes(200) + first.read_bytes()[200:])
    shutil.rmtree(second.parent)
    assert site.check()["profiles"]
    assert [site.update_sums() for _ in range(3)] == [2, 2, 0]
    assert site.check().keys() == {"sums"}


@pytest.mark.slow
def test_an_interrupted_update_is_repeated_and_leaves_no_files(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    upload = builder.DayBuilder._upload
    with monkeypatch.context() as patch:
        patch.setattr(builder.DayBuilder, "_upload", lambda *given: (upload(*given), 1 / 0))
        site.settle()
    abandoned = site.files()
    assert abandoned
    assert site.check().keys() == {"profiles"}
    assert (site.update_sums(), site.update_sums(LEASE_MS)) == (0, 2)
    assert set(abandoned).isdisjoint(site.files())


@pytest.mark.slow
def test_sums_are_no_blocks_to_a_rebuilt_catalogue_and_profiles_replace_those_not_read(site: Site, monkeypatch) -> None:
    site.settle()
    blocks, network = BlockRecord.objects.count(), site.deployment.network
    assert rebuild_catalogue(blocks_bucket(), processes.get_catalogue(), iter).left_out == ()
    assert BlockRecord.objects.count() == blocks
    read = network._read_blocks
    monkeypatch.setattr(network, "_read_blocks", lambda request: read(msgspec.structs.replace(request, sums=[])))
    assert site.check().keys() == site.check(GAUGES[0]).keys() == {"profiles"}
    SumRecord.objects.filter(day=MIDNIGHT_MS // DAY_MS).delete()
    compaction.get_sum_maintenance().delete_orphans(blocks_bucket().list(""))
    assert [int(file.parts[-3]) for file in site.files("sums.json")] == [MIDNIGHT_MS // DAY_MS - 1]


@pytest.mark.slow
def test_a_profile_that_version_0_7_compacted_twice_counts_once(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.settle()
    monkeypatch.setattr(Compactor, "_duplicates", lambda *_: NO_ROWS)
    site.push([next(profile for profile in site.pushed if CPU in profile.types)])
    for ingester in INGESTERS:
        site.deployment.flush(ingester, evict=True)
        site.deployment.compact()
    site.update_sums()
    assert site.check().keys() == {"sums", "profiles"}


@pytest.mark.slow
def test_sums_that_would_save_little_are_not_stored_or_tried_again(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(builder, "SMALL_BYTES", 0)
    site.settle()
    assert site.check().keys() == {"profiles"}
    assert site.update_sums() == 0


@pytest.mark.slow
def test_a_day_with_too_many_series_for_one_block_gets_several(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    site.settle()
    series = max(json.loads(file.read_text())["stats"]["series"] for file in site.files("sums.json"))
    SumRecord.objects.all().delete()
    monkeypatch.setattr(builder, "compact", partial(builder.compact, bounds=Bounds(series=series - 1)))
    site.update_sums()
    assert len(site.files("sums.json")) > 2
    assert site.check().keys() == site.check(GAUGES[0]).keys() == {"sums"}


@pytest.mark.slow
@pytest.mark.usefixtures("daily_periods")
def test_cached_days_serve_other_steps_and_other_lists_of_releases(site: Site) -> None:
    site.finish_days()
    for kind in (CPU, GAUGES[0]):
        assert site.check(kind, margins_ms=WHOLE_DAYS).keys() == {"sums"}
        for hours in (1, 2, 5):
            assert not site.check(kind, margins_ms=(WHOLE_DAYS[0] - hours * HOUR_MS, WHOLE_DAYS[1]), hours=hours)[
                "sums"
            ]
    assert site.check(CPU, '{version="1.0"}', WHOLE_DAYS)["sums"]
    for selector in ('{version="1.0"}', '{version="2.0"}', '{version!="2.0"}', '{version!~"2.0|2.1",version!="3"}'):
        assert not site.check(CPU, selector, WHOLE_DAYS)


@pytest.mark.slow
@pytest.mark.usefixtures("daily_periods")
def test_a_gauge_counts_after_midnight_although_its_release_has_no_profile_then(site: Site) -> None:
    first, last, *_ = (profile for profile in site.pushed if GAUGES[0] in profile.types)
    labels = {**first.labels, "version": "brief"}
    site.push([replace(first, labels=labels, time_ms=MIDNIGHT_MS - 61_000)])
    site.push([replace(last, labels=labels, time_ms=MIDNIGHT_MS - 1000)])
    site.finish_days()
    assert site.check(GAUGES[0], '{version="brief"}', WHOLE_DAYS, hours=48).keys() == {"sums"}


@pytest.mark.slow
@pytest.mark.usefixtures("daily_periods")
def test_a_day_with_too_many_cells_is_read_in_the_steps_of_the_query(site: Site, monkeypatch) -> None:
    monkeypatch.setattr(sum_periods, "MAX_CELLS_PER_DAY", 1)
    site.finish_days()
    for kind in (CPU, GAUGES[0]):
        first, second, third = (site.check(kind, margins_ms=WHOLE_DAYS, hours=2)["sums"] for _ in range(3))
        assert first > second == third > 0


@pytest.mark.slow
@pytest.mark.usefixtures("daily_periods")
def test_the_replies_of_damaged_sums_are_not_cached(site: Site) -> None:
    site.finish_days()
    file = site.files("profiles.parquet")[0]
    content = file.read_bytes()
    file.write_bytes(bytes(200) + content[200:])
    assert site.check(margins_ms=WHOLE_DAYS)["profiles"]
    file.write_bytes(content)
    assert site.check(margins_ms=WHOLE_DAYS).keys() == {"sums"}
    assert not site.check(margins_ms=WHOLE_DAYS)


@pytest.fixture
def long_site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Site]:
    """Four days from the midnight, with one release per day beside the usual ones. They are periods of 2 and 4 days."""
    monkeypatch.setattr(plan, "VIEW_DAYS", (2, 4))
    monkeypatch.setattr(sum_periods, "PERIOD_DAYS", (4, 2))
    monkeypatch.setattr(sum_periods, "MIN_RUN_DAYS", 2)
    with in_process(tmp_path, START_MS) as deployment:
        site = Site(deployment, seed=3, share=0.0)
        deployment.advance_to(MIDNIGHT_MS + 4 * DAY_MS)
        fleet = Fleet(site.rng)
        for day in range(4):
            start_ms = MIDNIGHT_MS + day * DAY_MS + 10 * HOUR_MS
            sent = [profile for profile in fleet.run(start_ms, start_ms + HOUR_MS) if site.rng.random() < 0.15]
            renamed = [replace(profile, labels={**profile.labels, "version": f"day-{day}"}) for profile in sent[::2]]
            site.push(renamed + sent[1::2])
        deployment.advance_to(MIDNIGHT_MS + 8 * DAY_MS)
        site.settle()
        yield site


def stored_periods() -> dict[tuple[int, int], set[str]]:
    """Return the blocks of each period, by its last day since the midnight and its length."""
    return {
        (day - MIDNIGHT_MS // DAY_MS, period.days): {ulid for view in period.views for ulid in view.blocks}
        for day, stored in OrmSums().days(DEFAULT_TENANT).items()
        for period in stored.manifest.periods
    }


def blocks_read(site: Site, kind: str = CPU, selector: str = "{}", hours: int = 5, by=("version",)) -> set[str]:
    """Check the results for the four days, without cached periods. Return the sum blocks that were read."""
    network, ulids = site.deployment.network, set()
    read = network._read_blocks
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(period_cache.PeriodCache, "get", lambda *_: None)
        patch.setattr(network, "_read_blocks", lambda one: ulids.update(ref.part_id for ref in one.sums) or read(one))
        site.check(kind, selector, FOUR_DAYS, hours, by)
    return ulids


def check_ledger(site: Site) -> None:
    """Compare the totals of the four days, by each view's label and step, with the ledger's. Uses cached periods."""
    end_ms, step_ms = MIDNIGHT_MS + 4 * DAY_MS, 5 * HOUR_MS
    sel = Selection((DEFAULT_TENANT,), (), parse_profile_type(ALLOCATED), MIDNIGHT_MS, end_ms - 1)
    rows = site.ledger.select(Query(ALLOCATED, (), MIDNIGHT_MS, end_ms - 1)).within(MIDNIGHT_MS, end_ms)
    for name in ("version", "route"):
        expected, table = Counter(), processes.get_querier().totals(sel, step_ms, (name,)).value
        for row in rows:
            expected[row.labels.get(name), (row.time_ms - MIDNIGHT_MS) // step_ms] += row.total
        cells = zip(table.group, table.step, table.total, strict=True)
        assert {(dict(table.groups[group]).get(name), step): total for group, step, total in cells} == expected


@pytest.mark.slow
def test_views_of_periods_agree_with_profiles_and_go_with_them(long_site: Site) -> None:
    site, periods = long_site, stored_periods()
    assert periods.keys() == {(1, 2), (3, 2), (3, 4)}
    assert site.update_sums() == 0
    check_ledger(site)
    for kind in (ALLOCATED, GAUGES[0]):
        for selector, hours, by in (("{}", 5, ("version",)), ('{version="day-1"}', 96, ()), ("{}", 1, ())):
            assert set() < blocks_read(site, kind, selector, hours, by) <= periods[3, 4]
    assert set() < blocks_read(site, ALLOCATED, '{version!="other"}', by=("route",)) <= periods[3, 4]
    of_days = {day % 4: set(stored.manifest.blocks) for day, stored in OrmSums().days(DEFAULT_TENANT).items()}
    mixed = blocks_read(site, ALLOCATED, '{version!="day-3"}', by=("route",))
    assert mixed - set().union(*periods.values()) == of_days[2] | of_days[3]

    hour_ms = MIDNIGHT_MS + 10 * HOUR_MS
    deletion = Query("", (Condition("version", "=", "day-0"),), hour_ms, hour_ms + HOUR_MS // 2)
    site.deployment.delete(deletion)
    site.ledger.delete(deletion)
    for operation in (lambda: None, site.deployment.compact):
        operation()
        check_ledger(site)
        for kind in (ALLOCATED, GAUGES[0]):
            assert blocks_read(site, kind).isdisjoint(periods[1, 2] | periods[3, 4])
    assert stored_periods().keys() == {(3, 2)}
    for _ in range(3):
        site.update_sums()
    assert set() < blocks_read(site, ALLOCATED) <= stored_periods()[3, 4] - periods[3, 4]
    check_ledger(site)

    site.deployment.expire(MIDNIGHT_MS + DAY_MS)
    site.ledger.retained_from_ms = MIDNIGHT_MS + DAY_MS
    check_ledger(site)
    assert blocks_read(site, ALLOCATED).isdisjoint(stored_periods()[1, 2] | stored_periods()[3, 4])
    for _ in range(2):
        site.update_sums()
    assert stored_periods() == {(3, 2): periods[3, 2]}
    listed = set().union(*(stored.manifest.all_blocks for stored in OrmSums().days(DEFAULT_TENANT).values()))
    assert {file.parent.name for file in site.files()} == listed


@pytest.mark.slow
def test_a_damaged_view_is_replaced_by_its_days_and_rebuilt(long_site: Site) -> None:
    site, damaged = long_site, stored_periods()[3, 4]
    for file in site.files("profiles.parquet"):
        if file.parent.name in damaged:
            file.write_bytes(bytes(200) + file.read_bytes()[200:])
    assert site.check(ALLOCATED, margins_ms=FOUR_DAYS).keys() == {"sums"}
    for _ in range(3):
        site.update_sums()
    assert set() < blocks_read(site, ALLOCATED) <= stored_periods()[3, 4] - damaged
