"""The view of a query agrees with the index by which workers write the sums."""

import random

import numpy as np
import pytest

from ingest.querier.sum_view import BlockColumns, SumView
from ingest.storage.sums.manifest import HOURS_PER_DAY, BlockSpan, HourIndex, HourKey, Manifest, SummedHour
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

DAYS = range(-2, 3)
DROPPED = (None, frozenset[str](), frozenset({"pod"}), frozenset({"pod", "route"}))


def random_block(rng: random.Random, is_compacted: bool = True, has_pending_deletion: bool = False) -> BlockSpan:
    """Return a block in or near ``DAYS``. Its ends are often at the boundary of an hour."""
    hour = rng.randrange((DAYS.start - 1) * HOURS_PER_DAY, (DAYS.stop + 1) * HOURS_PER_DAY)
    first_ns = hour * NS_PER_HOUR + rng.choice([0, -1, rng.randrange(NS_PER_HOUR)])
    last_ns = first_ns + rng.choice([0, 1, NS_PER_HOUR - 1, NS_PER_HOUR, rng.randrange(NS_PER_DAY // 4)])
    return BlockSpan(f"{rng.getrandbits(64):026d}", "", first_ns, last_ns, 1, 1, is_compacted, has_pending_deletion)


def columns_of(blocks: list[BlockSpan]) -> BlockColumns:
    ulids, _, first_ns, last_ns, _, _, is_compacted, is_pending = zip(*blocks, strict=True)
    return BlockColumns(ulids, np.array(first_ns), np.array(last_ns), np.array(is_compacted), np.array(is_pending))


@pytest.mark.generated
@pytest.mark.parametrize("seed", range(20))
def test_an_hour_is_exact_while_its_window_has_the_blocks_that_were_summed_and_nothing_else(seed: int) -> None:
    rng = random.Random(seed)
    blocks = [random_block(rng) for _ in range(60)]
    before = HourIndex(blocks)
    hours = range(DAYS.start * HOURS_PER_DAY, DAYS.stop * HOURS_PER_DAY)
    day_without_sums = rng.choice(DAYS[1:-1])
    keys = [HourKey(hour, is_integral) for hour in hours for is_integral in (False, True)]
    summed = {
        key: SummedHour(key, before.checksum(key), rng.choices(DROPPED, (1, 8, 2, 2))[0])
        for key in keys
        if before.checksum(key) and key.hour // HOURS_PER_DAY != day_without_sums
    }
    manifests = {
        day: Manifest(hours=tuple(hour for key, hour in summed.items() if key.hour // HOURS_PER_DAY == day))
        for day in DAYS
        if day != day_without_sums
    }
    blocks[0] = blocks[0]._replace(has_pending_deletion=True)
    blocks[1:3] = random_block(rng), random_block(rng, is_compacted=False)
    head = random_block(rng, is_compacted=False)
    view = SumView.of(manifests, columns_of(blocks), [(head.min_time_ns, head.max_time_ns), (0, -1)])
    after = HourIndex([*blocks, head])

    def is_exact(key: HourKey, labels: set[str]) -> bool:
        hour = summed.get(key, SummedHour(key, 0, frozenset()))
        has_labels = hour.dropped is not None and not labels & hour.dropped
        return has_labels and after.is_settled(key) and after.checksum(key) == hour.checksum

    for labels in (set(), {"pod"}, {"route", "version"}):
        with_sums = [hour for hour in hours if is_exact(HourKey(hour, False), labels)]
        with_integrals = [hour for hour in with_sums if is_exact(HourKey(hour, True), labels)]
        assert view.exact_hours(labels, with_integrals=False).tolist() == with_sums
        assert view.exact_hours(labels, with_integrals=True).tolist() == with_integrals
        assert 0 < len(with_integrals) < len(with_sums) < len(hours)
