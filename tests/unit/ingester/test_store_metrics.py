"""In a store, metric samples have their own WAL and heads, and their blocks are next to the profile blocks."""

from pathlib import Path

import pytest

from ingest.ingester.store import IngesterStore
from ingest.storage.metrics.record import encode_samples
from ingest.storage.metrics.samples import merged
from tests.support.storage.stores import STORED, TENANT, TOO_OLD, Ingesters, held, once, payload
from tests.support.writing.remote_write import Spelled, decoded_samples, named

MINUTE_MS = 60_000
NOW_MS = 1_700_000_000_000


@pytest.fixture
def ingesters(tmp_path: Path) -> Ingesters:
    made = Ingesters(tmp_path / "ingester")
    made.window_ns = 10 * MINUTE_MS * 10**6
    made.config = {"head_max_age_ns": 10**9}
    return made


def metrics(samples: Spelled) -> bytes:
    return encode_samples(TENANT, named(samples))


def stored(store: IngesterStore) -> Spelled:
    return decoded_samples(merged(one for part in store.sample_parts(TENANT) for one in part.read((), -(2**62), 2**62)))


def to_block(store: IngesterStore) -> None:
    store.seal_all("test")
    store.write_blocks()
    store.truncate_log()


def test_acknowledged_samples_survive_a_kill_in_heads_and_blocks(ingesters: Ingesters) -> None:
    store = ingesters.open()
    up = [(NOW_MS, 1.0), (NOW_MS + 15_000, 0.0)]
    assert store.commit([metrics({"up;pod=a": up[:1]}), metrics({"up;pod=a": up[:1]})]) == [STORED, STORED]
    store = ingesters.open()
    assert stored(store) == {"up;pod=a": up[:1]}
    assert store.commit([metrics({"up;pod=a": up[1:]})]) == [STORED]
    to_block(store)
    assert (store.status().heads, store.status().local_blocks) == (0, 1)
    assert stored(store) == stored(ingesters.open()) == {"up;pod=a": up}
    assert not list((ingesters.directory / "wal").iterdir()), "who pushes no profiles has no log of them"


def test_samples_beyond_the_window_are_rejected_and_the_others_of_the_record_stored(ingesters: Ingesters) -> None:
    store = ingesters.open()
    store.commit([metrics({"up": [(NOW_MS, 1.0)]})])
    late, old = (NOW_MS - 9 * MINUTE_MS, 2.0), (NOW_MS - 11 * MINUTE_MS, 3.0)
    assert store.commit([metrics({"up": [old, late], "down": [old]}), metrics({"up": [old]})]) == [TOO_OLD, TOO_OLD]
    assert stored(store) == {"up": [late, (NOW_MS, 1.0)]}
    store = ingesters.open()
    assert stored(store) == {"up": [late, (NOW_MS, 1.0)]}, "the log has nothing that was refused"
    to_block(store)
    assert store.commit([metrics({"up": [old]})]) == [TOO_OLD]


@pytest.mark.parametrize(
    ("window_minutes", "after_newest_ms", "value", "code"),
    [
        pytest.param(10, 1, 1.0, STORED, id="newer"),
        pytest.param(10, 0, 1.0, STORED, id="a repeat"),
        pytest.param(10, 0, 2.0, STORED, id="another value for the same moment"),
        pytest.param(10, -10 * MINUTE_MS, 1.0, STORED, id="as late as allowed"),
        pytest.param(10, -10 * MINUTE_MS - 1, 1.0, TOO_OLD, id="too late"),
        pytest.param(0, 0, 1.0, STORED, id="a repeat without a window"),
        pytest.param(0, -500, 1.0, STORED, id="within half a head"),
        pytest.param(0, -501, 1.0, TOO_OLD, id="late without a window"),
    ],
)
@pytest.mark.parametrize("name", ["up", "down"])
def test_the_window_of_a_tenant_begins_at_its_newest_sample_of_any_series(
    ingesters: Ingesters, window_minutes: int, after_newest_ms: int, value: float, code: bytes, name: str
) -> None:
    ingesters.window_ns = window_minutes * MINUTE_MS * 10**6
    store = ingesters.open()
    assert store.commit([metrics({"up": [(NOW_MS, 1.0)]})]) == [STORED]
    sample = (NOW_MS + after_newest_ms, value)
    assert store.commit([metrics({name: [sample]})]) == [code]
    assert (sample in stored(store).get(name, [])) is (code == STORED)
    assert len(stored(store)["up"]) == 1 + (name == "up" and code == STORED and after_newest_ms != 0)


def test_all_replicas_keep_the_same_of_two_values_for_one_timestamp(ingesters: Ingesters) -> None:
    store = ingesters.open()
    first, second = (metrics({"up": [(NOW_MS, value)]}) for value in (1.0, 2.0))
    assert store.commit([first, second]) == [STORED, STORED]
    retained = stored(store)
    to_block(store)
    assert store.commit([second, first]) == [STORED, STORED]
    assert stored(store) == retained


def test_profiles_and_metrics_do_not_see_each_others_times(ingesters: Ingesters) -> None:
    store = ingesters.open()
    profile_ns = (NOW_MS - 60 * MINUTE_MS) * 10**6
    assert store.commit([metrics({"up": [(NOW_MS, 1.0)]}), payload(profile_ns)]) == [STORED, STORED]
    to_block(store)
    assert store.commit([payload(profile_ns + 1)]) == [STORED]
    assert store.status().wbl_bytes == 0
    assert held(store) == held(ingesters.open()) == once(profile_ns, profile_ns + 1)


def test_heads_of_metrics_are_sealed_for_their_size(ingesters: Ingesters) -> None:
    ingesters.config |= {"head_max_bytes": 200_000}
    store = ingesters.open()
    for number in range(20):
        store.commit([metrics({"up": [(NOW_MS + 1000 * number + step, 1.0) for step in range(1000)]})])
    assert store.status().sealed_heads > 0
    assert len(stored(store)["up"]) == 20_000


def test_a_sample_from_the_future_does_not_make_the_present_too_old(ingesters: Ingesters) -> None:
    ingesters.now_ns = NOW_MS * 10**6
    store, present, future = ingesters.open(), (NOW_MS, 1.0), (NOW_MS + 1440 * MINUTE_MS, 2.0)
    assert [store.commit([metrics({"up": [one]})]) for one in (future, present)] == [[STORED], [STORED]]
    assert stored(store) == {"up": [present, future]}
