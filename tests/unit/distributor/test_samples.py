"""Metric samples reach a quorum through the same queues as profiles. Invalid samples do not affect valid ones."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

import pytest

from ingest.distributor.batcher import PushWait, Write
from ingest.distributor.ha_tracker import Replica
from ingest.distributor.metric_series_cache import IdentifiedSeries, MetricSeriesCache, NumberedSamples
from ingest.distributor.ports import Batch, NoReplicaSet, ReplicaSet
from ingest.distributor.samples import MAX_EXEMPLARS_PER_MINUTE
from ingest.distributor.series import UNAVAILABLE_SECONDS, WINDOW_SECONDS, SeriesLimiter
from ingest.distributor.types import Outcome, PushResult
from ingest.metrics.remote_write import read_version_2
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.reasons import Reason
from ingest.profiles.record.acks import AckCode
from ingest.scheduling.watch import CostBudget, RequestStoppedError, StopCause
from ingest.storage.metrics.record import decode_samples, encode_samples
from ingest.storage.metrics.samples import merged
from tests.support.writing.buckets import Clock, MemoryRegistry
from tests.support.writing.remote_write import Request2, Spelled, decoded_samples, exemplar, field, named, series
from tests.support.writing.scripted_ingesters import NOW_NS, THREE, ScriptedIngesters, always

NOW_MS = NOW_NS // 10**6
GOOD = series({"__name__": "up", "pod": "a"}, [(NOW_MS, 1.0)])


@pytest.fixture
def ingesters() -> Iterator[ScriptedIngesters]:
    made = ScriptedIngesters(always(*[AckCode.STORED] * 3))
    yield made
    made.batcher.close()


def push(ingesters: ScriptedIngesters, message: bytes, **limits: int) -> PushResult:
    distributor = ingesters.distributor(limits_of=lambda tenant: replace(DEFAULT_LIMITS, **limits))
    return distributor.samples.push("team-a", message, "push-1")


def spelled_in(batch: Batch) -> Spelled:
    return decoded_samples(merged(decode_samples(one).samples for one in batch.payloads.values()))


def sent(ingesters: ScriptedIngesters) -> Spelled:
    records = [decode_samples(one) for batch in ingesters.batches for one in batch.payloads.values()]
    assert {record.tenant for record in records} == {"team-a"}
    return decoded_samples(merged(record.samples for record in records))


def test_valid_samples_are_stored_and_each_rejection_reason_is_reported_once(ingesters: ScriptedIngesters) -> None:
    bad = [
        series({"pod": "nameless"}, [(NOW_MS, 1.0), (NOW_MS + 1, 1.0)]),
        series({"__name__": "long", "pod": "p" * 3000}, [(NOW_MS, 1.0)]),
        series({"__name__": "ahead"}, [(NOW_MS + 3_600_000, 1.0)]),
        series({"__name__": "native"}, [], field(4, b"\x08\x01")),
    ]
    result = push(ingesters, GOOD + b"".join(bad))
    stored, *rejected = result.items
    assert (stored.outcome, stored.samples, stored.series_count) == (Outcome.STORED, 1, 1)
    assert {(one.reason, one.dropped[one.reason]) for one in rejected if one.reason} == {
        (Reason.INVALID_LABELS, 2),
        (Reason.LABEL_VALUE_TOO_LONG, 1),
        (Reason.NOT_IN_INGESTION_WINDOW, 1),
        (Reason.BAD_REQUEST, 1),
    }
    assert any("native histogram has a count" in one.message for one in rejected)
    assert sent(ingesters) == {"up;pod=a": [(NOW_MS, 1.0)]}


def test_a_time_that_no_block_could_hold_is_rejected_whatever_the_limits_are(ingesters: ScriptedIngesters) -> None:
    times_ms = [-1, 2**63 // 10**6 + 1, 2**62]
    result = push(
        ingesters, GOOD + series({"__name__": "lost"}, [(one, 1.0) for one in times_ms]), reject_newer_than_ns=0
    )
    assert [one.dropped for one in result.items] == [{}, {Reason.NOT_IN_INGESTION_WINDOW: 3}]
    assert sent(ingesters) == {"up;pod=a": [(NOW_MS, 1.0)]}


def test_metric_metadata_is_stored_as_a_series(ingesters: ScriptedIngesters) -> None:
    metadata = field(3, b"\x08\x01" + field(2, b"up_total") + field(4, b"How often."))
    assert push(ingesters, metadata).ok
    [labels] = sent(ingesters)
    assert labels == "__metadata__;help=How often.;metric=up_total;type=counter"
    assert push(ingesters, b"").ok, "a request may be empty"


def test_metric_metadata_is_stored_once_per_interval(ingesters: ScriptedIngesters) -> None:
    samples = ingesters.distributor().samples
    request = Request2().add({"__name__": "up"}, [(NOW_MS, 1.0)], 2, "Is it up?").encoded()
    assert all(samples.push("team-a", request, "push-1", read_version_2).ok for _ in range(3))
    assert sorted(one for batch in ingesters.batches for one in spelled_in(batch)) == [
        "__metadata__;help=Is it up?;metric=up;type=gauge",
        *["up"] * 3,
    ]


def test_exemplars_are_separate_series_and_limited_per_minute(ingesters: ScriptedIngesters) -> None:
    clock = [NOW_NS]
    samples = ingesters.distributor(now_ns=lambda: clock[0]).samples

    def pushed(name: str, trace: str) -> int:
        message = series({"__name__": name}, [(NOW_MS, 1.0)], exemplar(trace, NOW_MS, 0.5))
        return samples.push("team-a", message, "push-1").exemplars

    assert pushed("up", "t") == 1
    assert sent(ingesters) == {
        '__metric__=up;__exemplar__;__own__={"trace_id":"t"}': [(NOW_MS, 0.5)],
        "up": [(NOW_MS, 1.0)],
    }
    assert [pushed("up", "t" * 200), pushed("", "t")] == [0, 0], "too long; of a series that is refused"
    assert sum(pushed("up", str(number)) for number in range(MAX_EXEMPLARS_PER_MINUTE)) == MAX_EXEMPLARS_PER_MINUTE - 1
    clock[0] += 60 * 10**9
    assert pushed("up", "next") == 1


def test_label_cache_is_bounded_and_invalidated_when_limits_change(ingesters: ScriptedIngesters) -> None:
    limits = [DEFAULT_LIMITS]
    samples = ingesters.distributor(limits_of=lambda tenant: limits[0]).samples
    long = series({"__name__": "up", "pod": "p" * 100}, [(NOW_MS, 1.0)])
    assert [samples.push("team-a", long, "push").ok for _ in range(2)] == [True, True]
    limits[0] = replace(DEFAULT_LIMITS, max_label_value_length=50)
    assert [samples.push("team-a", long, "push").ok for _ in range(2)] == [False, False]

    decoded: list[bytes] = []
    memory = MetricSeriesCache(hash_seed=1, max_bytes=100_000)

    def identify(key: bytes) -> IdentifiedSeries:
        decoded.append(key)
        return IdentifiedSeries(key)

    for keys in ([b"a"], [b"a"], [b"%0500d" % number for number in range(200)], [b"a"]):
        memory.series("team-a", "form", DEFAULT_LIMITS, identify).numbers(keys)
        memory.count_growth("team-a", "form")
    assert (decoded.count(b"a"), len(decoded)) == (2, 202)


def test_a_request_that_is_stopped_while_reading_labels_leaves_no_work_for_the_next() -> None:
    decoded = []

    def identify(key: bytes) -> IdentifiedSeries:
        decoded.append(key)
        if key == b"endless":
            raise RequestStoppedError(StopCause.CPU_TIME, CostBudget(1, 1))
        return IdentifiedSeries(key)

    known = MetricSeriesCache(hash_seed=1).series("team-a", "form", DEFAULT_LIMITS, identify)
    with pytest.raises(RequestStoppedError):
        known.numbers([b"a", b"endless", b"b"])
    numbers = known.numbers([b"b", b"a", b"c", b"b"])

    assert known.identities(numbers) == [b"b", b"a", b"c", b"b"]
    assert known.is_good(numbers).all()
    assert decoded == [b"a", b"endless", b"b", b"c"]


def test_series_is_looked_up_once_per_window_and_every_time_while_the_registry_is_down(
    ingesters: ScriptedIngesters,
) -> None:
    clock = Clock()
    registry = MemoryRegistry(clock)
    samples = ingesters.distributor(
        limits_of=lambda tenant: replace(DEFAULT_LIMITS, max_global_series_per_tenant=2),
        series=SeriesLimiter(registry, clock),
    ).samples

    def rejected(*names: str) -> int:
        message = b"".join(series({"__name__": name}, [(NOW_MS, 1.0)]) for name in names)
        return sum(sum(one.dropped.values()) for one in samples.push("team-a", message, "push").items)

    registry.is_down = True
    assert rejected("a", "b", "c") == 0
    registry.is_down = False
    clock.seconds += UNAVAILABLE_SECONDS
    assert [rejected("a"), rejected("a", "b", "c"), rejected("b", "a"), rejected("c")] == [0, 1, 0, 1]
    assert registry.calls == [1, 2, 1], "only what is new or was refused"
    clock.seconds += WINDOW_SECONDS
    assert [rejected("a", "b"), rejected("a", "b")] == [0, 0]
    assert registry.calls[3:] == [2]


def test_series_beyond_the_limit_do_not_each_cost_a_pass_over_the_request(
    ingesters: ScriptedIngesters, monkeypatch: pytest.MonkeyPatch
) -> None:
    counts, passes = NumberedSamples.counts.fget, []
    monkeypatch.setattr(NumberedSamples, "counts", property(lambda samples: passes.append(samples) or counts(samples)))

    def passes_for(series_count: int) -> int:
        clock, sizes = Clock(), [1 + number % 3 for number in range(series_count)]
        samples = ingesters.distributor(
            limits_of=lambda tenant: replace(DEFAULT_LIMITS, max_global_series_per_tenant=2),
            series=SeriesLimiter(MemoryRegistry(clock), clock),
        ).samples
        message = b"".join(
            series({"__name__": f"m{number}"}, [(NOW_MS - age, 1.0) for age in range(size, 0, -1)])
            for number, size in enumerate(sizes)
        )
        passes.clear()
        stored, rejected = samples.push("team-a", message, "push").items
        assert (stored.samples, rejected.dropped) == (sum(sizes[:2]), {Reason.SERIES_LIMIT: sum(sizes[2:])})
        return len(passes)

    assert passes_for(200) == passes_for(20)


@pytest.mark.parametrize(
    ("codes", "reason"),
    [
        ((AckCode.STORED, AckCode.STORED, AckCode.LOG_FAILED), None),
        ((AckCode.TOO_OLD, AckCode.TOO_OLD, AckCode.STORED), Reason.OUT_OF_ORDER),
        ((AckCode.DAMAGED, AckCode.DAMAGED, AckCode.STORED), Reason.INGESTER_UNAVAILABLE),
    ],
    ids=["a quorum stores them", "some are too old", "two ingesters do not know metrics yet"],
)
def test_quorum_of_acks_decides_the_outcome(
    ingesters: ScriptedIngesters, codes: tuple[AckCode, ...], reason: Reason | None
) -> None:
    ingesters.answer = always(*codes)
    assert push(ingesters, GOOD).items[-1].reason is reason


def test_series_placement_depends_only_on_tenant_and_labels(ingesters: ScriptedIngesters) -> None:
    placed: list[str] = []

    def place(placement: str) -> ReplicaSet | NoReplicaSet:
        placed.append(placement)
        return replace(THREE, instances=tuple("abc" if len(placed) % 2 else "cba"))

    ingesters.place = place
    push(ingesters, GOOD + series({"__name__": "down"}, [(NOW_MS, 1.0)]))
    assert len(ingesters.batches[0].payloads) == 1, "the order of a replica set makes no difference"
    push(ingesters, GOOD)
    assert placed[0] == placed[2] != placed[1]
    ingesters.place = lambda placement: NoReplicaSet("too few live")
    assert push(ingesters, GOOD).failed


class FirstComes:
    """Elects the first replica that it sees."""

    def __init__(self) -> None:
        self.elected: dict[tuple[str, str], Replica] = {}

    def elect(self, tenant: str, replicas: Sequence[Replica]) -> list[Replica]:
        return [one for one in replicas if self.elected.setdefault((tenant, one.cluster), one) == one]


def test_only_one_ha_replica_is_stored(ingesters: ScriptedIngesters) -> None:
    distributor = ingesters.distributor(elections=FirstComes()).samples

    def scraped(value: float, **labels: str) -> bytes:
        return series({"__name__": "up", **labels}, [(NOW_MS, value)])

    assert distributor.push("team-a", scraped(1.0, __replica__="a", cluster="eu"), "1").ok
    others = scraped(3.0, __replica__="b", cluster="us") + scraped(4.0, __replica__="b") + scraped(5.0, pod="p")
    assert distributor.push("team-a", scraped(2.0, __replica__="b", cluster="eu") + others, "2").ok
    again = distributor.push("team-a", scraped(2.0, __replica__="b", cluster="eu"), "3")
    assert (again.ok, again.passed_over) == (True, 1), "it need not send again"
    assert sent(ingesters) == {
        "up;cluster=eu": [(NOW_MS, 1.0)],
        "up;cluster=us": [(NOW_MS, 3.0)],
        "up;__replica__=b": [(NOW_MS, 4.0)],
        "up;pod=p": [(NOW_MS, 5.0)],
    }


def test_profiles_and_metrics_are_sent_in_separate_payloads(ingesters: ScriptedIngesters) -> None:
    wait = PushWait(2)
    record = encode_samples("team-a", named({"up": [(1, 1.0)]}))
    assert ingesters.batcher.submit([Write(b"PWRP...", THREE, wait), Write(record, THREE, wait)])
    assert ingesters.batcher.wait(wait, 5)
    assert sorted(map(len, ingesters.batches[0].payloads.values())) == [7, len(record)]
