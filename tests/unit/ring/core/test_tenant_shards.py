"""A tenant's shard for writes and for reads while sizes and members change: no reader lags behind a writer."""

import random
from dataclasses import dataclass, field, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from ring.core.desc import RingDesc
from ring.core.shard_sizes import SizeChange, covering_size, in_order, size_at
from ring.core.tenant_shards import effective_shard_size, read_shard, write_shard
from ring.core.tokens import random_tokens
from tests.support.ring.rings import NOW_MS, instance, random_ring, snapshot, with_instance, without

HOUR_MS = 3_600_000
DELAY_MS = 30_000
WRITER_LAG_MS = 5_000


def changes(*pairs: tuple[int, int | None]) -> tuple[SizeChange, ...]:
    return tuple(SizeChange(at, size) for at, size in pairs)


@pytest.mark.parametrize(
    ("own", "defaults", "at_ms", "expected"),
    [
        pytest.param((), (), 50, 0, id="nobody set anything: all"),
        pytest.param(changes((10, 6)), (), 9, 0, id="before the first change"),
        pytest.param(changes((10, 6)), (), 10, 6, id="exactly at the change"),
        pytest.param(changes((10, 6), (20, 9)), (), 50, 9, id="the newest one"),
        pytest.param((), changes((10, 6)), 50, 6, id="the default"),
        pytest.param(changes((10, 9)), changes((10, 6)), 50, 9, id="its own"),
        pytest.param(changes((10, 9), (20, None)), changes((10, 6)), 50, 6, id="the default again"),
        pytest.param(changes((10, 0)), changes((10, 6)), 50, 0, id="all, though the default is not"),
    ],
)
def test_effective_shard_size(
    own: tuple[SizeChange, ...], defaults: tuple[SizeChange, ...], at_ms: int, expected: int
) -> None:
    assert size_at(own, defaults, at_ms) == expected


@pytest.mark.parametrize(
    ("own", "defaults", "since_ms", "expected"),
    [
        pytest.param(changes((10, 6), (20, 3)), (), 15, 6, id="the larger one was in force at the start"),
        pytest.param(changes((10, 6), (20, 3)), (), 20, 3, id="and no more"),
        pytest.param(changes((10, 3), (99, 6)), (), 50, 6, id="one that is still to come"),
        pytest.param(changes((10, 3), (20, 0), (30, 3)), (), 15, 0, id="all for a while"),
        pytest.param(changes((10, 3), (20, 6), (20, 3)), (), 15, 6, id="two changes with one timestamp"),
        pytest.param((), changes((10, 3), (20, 6), (20, 3)), 15, 6, id="two defaults with one timestamp"),
        pytest.param(changes((10, 3)), (), 5, 0, id="all before the first change"),
        pytest.param(changes((10, 3), (20, None), (40, 3)), changes((5, 6), (30, 9)), 15, 9, id="through the default"),
    ],
)
def test_lookback_shard_size_covers_all_sizes_since(
    own: tuple[SizeChange, ...], defaults: tuple[SizeChange, ...], since_ms: int, expected: int
) -> None:
    assert covering_size(own, defaults, since_ms) == expected


def test_a_clock_that_was_set_back_does_not_let_an_older_change_win() -> None:
    own = in_order(changes((100, 3), (40, 9)))
    assert size_at(own, (), 100) == 9


@pytest.mark.parametrize(("size", "expected"), [(0, 0), (-1, 0), (1, 3), (3, 3), (4, 4)])
def test_shard_size_is_at_least_the_replication_factor(size: int, expected: int) -> None:
    assert effective_shard_size(size, 3) == expected
    ring = snapshot(random_ring(10))
    assert len(write_shard(ring, "tenant-1", size)) == (expected or 10)


def test_read_shard_covers_the_previous_write_shard_after_a_zone_is_added() -> None:
    since_ms = NOW_MS - HOUR_MS
    two_zones = [replace(one, registered_ms=1) for one in random_ring(12, "ab")]
    newcomers = [replace(one, registered_ms=NOW_MS, zone="c") for one in random_ring(6, seed=9, first=20)]
    before = write_shard(snapshot(two_zones, zones=True), "tenant-1", 6)
    ring = snapshot([*two_zones, *newcomers], zones=True)
    assert not set(before.ring.instances) <= set(write_shard(ring, "tenant-1", 6).ring.instances)
    assert set(before.ring.instances) <= set(read_shard(ring, "tenant-1", 6, since_ms).ring.instances)


@dataclass
class ShardHistory:
    """A ring and a tenant's shard sizes over simulated time; records which instances accepted writes, and when."""

    rng: random.Random
    now_ms: int = NOW_MS
    ring: RingDesc = field(default_factory=RingDesc)
    own: tuple[SizeChange, ...] = ()
    defaults: tuple[SizeChange, ...] = ()
    owners: list[tuple[int, set[str]]] = field(default_factory=list)
    born: int = 0

    def step(self) -> None:
        self.now_ms += self.rng.randrange(1_000, 15 * 60_000)
        getattr(self, self.rng.choice(("add", "add_zone", "remove", "toggle", "set_size", "set_default")))()
        lag_ms = self.rng.randrange(WRITER_LAG_MS)  # a writer looks at the sizes every few seconds
        size = size_at(self.own, self.defaults, self.now_ms - lag_ms)
        shard = write_shard(snapshot(self.ring, zones=True), "tenant-1", size)
        self.owners.append((self.now_ms, set(shard.ring.instances)))

    def add(self, zones: str = "abc") -> None:
        self.born += 1
        tokens = random_tokens(16, self.ring.taken_tokens(), self.rng)
        newcomer = instance(f"new{self.born}", tokens, "A", self.rng.choice(zones), registered_ms=self.now_ms)
        self.ring = with_instance(self.ring, newcomer)

    def add_zone(self) -> None:
        self.add("d")

    def remove(self) -> None:
        if len(self.ring) > 6:
            self.ring = without(self.ring, self.anybody())

    def toggle(self) -> None:
        victim = self.ring.instances[self.anybody()]
        self.ring = with_instance(
            self.ring, replace(victim, read_only=not victim.read_only, read_only_updated_ms=self.now_ms)
        )

    def set_size(self) -> None:
        size = self.rng.choice((None, 0, 1, 3, 5, 6, 9, 12))
        self.own = in_order((*self.own, SizeChange(self.now_ms + DELAY_MS, size)))

    def set_default(self) -> None:
        size = self.rng.choice((0, 3, 6))
        self.defaults = in_order((*self.defaults, SizeChange(self.now_ms + DELAY_MS, size)))

    def anybody(self) -> str:
        return self.rng.choice(sorted(self.ring.instances))


@given(seed=st.integers(0, 1 << 32))
def test_every_instance_written_within_the_look_back_is_read(seed: int) -> None:
    history = ShardHistory(random.Random(seed))
    history.ring = RingDesc.of(replace(one, registered_ms=1) for one in random_ring(12, "abc", tokens=16, seed=seed))
    history.own = changes((1, 3))
    for _ in range(40):
        history.step()
        since_ms = history.now_ms - HOUR_MS
        size = covering_size(history.own, history.defaults, since_ms - WRITER_LAG_MS)
        read = set(read_shard(snapshot(history.ring, zones=True), "tenant-1", size, since_ms).ring.instances)
        took = {name for at_ms, names in history.owners if at_ms >= since_ms for name in names}
        assert took & history.ring.instances.keys() <= read


def test_read_shard_has_the_configured_size_after_a_lookback_without_changes() -> None:
    ring = snapshot([replace(one, registered_ms=1) for one in random_ring(30, "abc")], zones=True)
    own = changes((1, 3))
    size = covering_size(own, (), NOW_MS - HOUR_MS)
    assert len(read_shard(ring, "tenant-1", size, NOW_MS - HOUR_MS)) == 3
