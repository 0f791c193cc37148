"""One thread prepares concurrent pushes as a batch; otherwise the pushes do not affect each other."""

import gzip
import random
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import replace

import pytest

from ingest.distributor import commit_delay
from ingest.distributor import push as module
from ingest.distributor.ports import ReplicaSet
from ingest.distributor.push import Distributor
from ingest.distributor.rates import Lease, RateLimiter
from ingest.distributor.series import Registration, SeriesLimiter
from ingest.distributor.types import Outcome, PushResult, RawSeries
from ingest.profiles.limits import DEFAULT_LIMITS
from ingest.profiles.pprof.gunzip import gunzip_bounded
from ingest.profiles.reasons import Reason
from ingest.profiles.record.acks import AckCode
from tests.support.waiting import wait_for
from tests.support.writing.buckets import Clock, MemoryRegistry
from tests.support.writing.remote_write import field
from tests.support.writing.scripted_ingesters import NOW_NS, THREE, ScriptedIngesters, always, one_series

STORED = AckCode.STORED
WAIT = 30


class Gate:
    """Blocks callers until it is opened."""

    def __init__(self) -> None:
        self.reached, self.open = threading.Event(), threading.Event()

    def pass_through(self) -> None:
        self.reached.set()
        assert self.open.wait(WAIT)


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    with ThreadPoolExecutor(20) as made:
        yield made


def pushed(threads: ThreadPoolExecutor, distributor: Distributor, number: int) -> Future[PushResult]:
    return threads.submit(distributor.push, "team-a", [one_series(number)], f"push-{number}")


def outcomes(results: list[Future[PushResult]]) -> set[Outcome]:
    return {item.outcome for result in results for item in result.result(WAIT).items}


def test_pushes_that_arrive_during_preparation_are_batched_by_the_preparing_thread(
    threads: ThreadPoolExecutor,
) -> None:
    gate, preparing = Gate(), list[str]()

    def place(placement: str) -> ReplicaSet:
        preparing.append(threading.current_thread().name)
        if 'number="0"' in placement:
            gate.pass_through()
        return THREE

    ingesters = ScriptedIngesters(always(STORED, STORED, STORED), place)
    distributor = ingesters.distributor()
    results = [pushed(threads, distributor, 0)]
    assert gate.reached.wait(WAIT)
    results += [pushed(threads, distributor, number) for number in range(1, 9)]
    wait_for(lambda: len(distributor._jobs) == 8, "the pushes are queued")
    gate.open.set()
    assert outcomes(results) == {Outcome.STORED}
    assert len(preparing) == 9
    assert len(ingesters.batches) <= 3, "one alone, and the others in one, or two when the first of them goes on"


def under_load(ingesters: ScriptedIngesters, pushes: int, batch_seconds: float) -> Distributor:
    """Return a distributor that has just started a batch with ``pushes`` pushes in progress."""
    distributor = ingesters.distributor(deadline_seconds=WAIT)
    distributor._delay.observe_concurrency(pushes)
    distributor._delay.observe_duration(batch_seconds)
    distributor._delay.start_batch(time.monotonic())
    return distributor


def test_under_load_pushes_wait_for_each_other_and_share_one_batch(
    threads: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commit_delay, "MAX_DELAY_SECONDS", WAIT)
    ingesters = ScriptedIngesters(always(STORED, STORED, STORED))
    distributor = under_load(ingesters, 5, WAIT)
    results = [pushed(threads, distributor, number) for number in range(4)]
    wait_for(lambda: len(distributor._jobs) == 4, "the pushes are queued")
    assert outcomes([*results, pushed(threads, distributor, 4)]) == {Outcome.STORED}
    assert len(ingesters.batches) == 1


def test_delayed_pushes_are_sent_although_no_other_push_arrives(
    threads: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commit_delay, "MAX_DELAY_SECONDS", WAIT)
    monkeypatch.setattr(module, "MAX_DELAY_SECONDS", WAIT)  # only the end of the delay wakes a thread in time
    distributor = under_load(ScriptedIngesters(always(STORED, STORED, STORED)), 8, 0.1)
    assert outcomes([pushed(threads, distributor, number) for number in range(3)]) == {Outcome.STORED}


def test_new_series_lookup_blocks_no_other_push(threads: ThreadPoolExecutor) -> None:
    gate = Gate()

    class Registry:
        calls = 0

        def register(self, *_: object) -> Registration:
            self.calls += 1
            if self.calls > 1:
                gate.pass_through()
            return Registration((), 1, 1, 600.0)

    ingesters = ScriptedIngesters(always(STORED, STORED, STORED))
    distributor = ingesters.distributor(series=SeriesLimiter(Registry(), lambda: 0.0))
    assert outcomes([pushed(threads, distributor, 0)]) == {Outcome.STORED}
    new = pushed(threads, distributor, 1)
    assert gate.reached.wait(WAIT)
    assert outcomes([pushed(threads, distributor, 0)]) == {Outcome.STORED}
    assert not new.done()
    gate.open.set()
    assert outcomes([new]) == {Outcome.STORED}


def test_rate_lookup_of_one_tenant_blocks_no_other_tenant(threads: ThreadPoolExecutor) -> None:
    gate = Gate()

    class Lender:
        def lend(self, tenant: str, need: int, want: int, *_: int) -> Lease:
            if tenant == "slow":
                gate.pass_through()
            return Lease(want, 1 << 30)

    ingesters = ScriptedIngesters(always(STORED, STORED, STORED))
    distributor = ingesters.distributor(rates=RateLimiter(Lender(), lambda: 0.0))
    slow = threads.submit(distributor.push, "slow", [one_series(0)], "push-0")
    assert gate.reached.wait(WAIT)
    assert outcomes([pushed(threads, distributor, 1)]) == {Outcome.STORED}
    gate.open.set()
    assert outcomes([slow]) == {Outcome.STORED}


def test_a_push_that_fails_after_it_was_sent_is_sent_and_charged_once() -> None:
    taken: list[int] = []

    class Lender:
        def lend(self, tenant: str, need: int, want: int, *_: int) -> Lease:
            taken.append(need)
            return Lease(need, 1 << 30)

    ingesters = ScriptedIngesters(always(*[AckCode.LOG_FAILED] * 3))
    distributor = ingesters.distributor(rates=RateLimiter(Lender(), lambda: 0.0))
    result = distributor.push("team-a", [one_series()], "push-1")
    assert [item.outcome for item in result.items] == [Outcome.FAILED]
    assert (len(taken), len(ingesters.batches)) == (1, 1)


def test_bug_hit_by_one_push_is_raised_only_for_that_push(threads: ThreadPoolExecutor) -> None:
    gate = Gate()

    def place(placement: str) -> ReplicaSet:
        if 'number="0"' in placement:
            gate.pass_through()
        if 'number="1"' in placement:
            raise ZeroDivisionError
        return THREE

    distributor = ScriptedIngesters(always(STORED, STORED, STORED), place).distributor()
    first = pushed(threads, distributor, 0)
    assert gate.reached.wait(WAIT)
    bad, good = pushed(threads, distributor, 1), pushed(threads, distributor, 2)
    gate.open.set()
    with pytest.raises(ZeroDivisionError):
        bad.result(WAIT)
    assert outcomes([first, good]) == {Outcome.STORED}


def test_push_not_prepared_by_its_deadline_reports_the_timeout(threads: ThreadPoolExecutor) -> None:
    gate = Gate()

    def place(placement: str) -> ReplicaSet:
        gate.pass_through()
        return THREE

    distributor = ScriptedIngesters(always(STORED, STORED, STORED), place).distributor(deadline_seconds=0.05)
    first = pushed(threads, distributor, 0)
    assert gate.reached.wait(WAIT)
    [item] = pushed(threads, distributor, 1).result(WAIT).items
    assert (item.outcome, item.reason) == (Outcome.FAILED, Reason.DEADLINE)
    gate.open.set()
    assert outcomes([first]) == {Outcome.STORED}


def test_new_series_profile_read_but_unsent_at_the_deadline_is_reported_as_failed(
    threads: ThreadPoolExecutor,
) -> None:
    gates = [Gate(), Gate(), Gate()]
    gates[1].open.set()
    coming = iter(gates)

    def now_ns() -> int:  # called before each push is read
        next(coming).pass_through()
        return NOW_NS

    series = SeriesLimiter(MemoryRegistry(Clock()), Clock())
    distributor = ScriptedIngesters(always(STORED, STORED, STORED)).distributor(0.2, now_ns=now_ns, series=series)
    first = pushed(threads, distributor, 0)
    assert gates[0].reached.wait(WAIT)
    second = pushed(threads, distributor, 1)
    wait_for(lambda: len(distributor._jobs) == 1, "the pushes are queued")
    third = pushed(threads, distributor, 2)
    wait_for(lambda: len(distributor._jobs) == 2, "the pushes are queued")
    gates[0].open.set()
    assert outcomes([second]) == {Outcome.FAILED}
    gates[2].open.set()
    assert outcomes([first, third]) <= {Outcome.FAILED, Outcome.STORED}
    assert not distributor._jobs


def test_a_large_push_is_prepared_by_its_own_thread(
    threads: ThreadPoolExecutor, monkeypatch: pytest.MonkeyPatch
) -> None:
    gate = Gate()

    def place(placement: str) -> ReplicaSet:
        if 'number="0"' in placement:
            gate.pass_through()
        return THREE

    distributor = ScriptedIngesters(always(STORED, STORED, STORED), place).distributor()
    monkeypatch.setattr(module, "TAKES_TURNS_BYTES", 0)
    large = pushed(threads, distributor, 0)
    assert gate.reached.wait(WAIT)
    monkeypatch.undo()
    assert outcomes([pushed(threads, distributor, 1)]) == {Outcome.STORED}
    gate.open.set()
    assert outcomes([large]) == {Outcome.STORED}


def inflating(members: int) -> RawSeries:
    """Return a small push that decompresses to 3 MiB. With several gzip members, the trailer understates its size."""
    series = one_series(0)
    profile = gunzip_bounded(series.profiles[0], 1 << 20)
    padding = field(6, random.Random(1).randbytes(10_000).hex().encode() * 160)
    parts = [profile + padding] if members == 1 else [profile + padding, field(6, b"last")]
    return RawSeries(series.labels, (b"".join(map(gzip.compress, parts)),))


@pytest.mark.parametrize(
    "series",
    [inflating(members=1), inflating(members=2), one_series(0, module.MAX_BATCHED_ITEMS + 1)],
    ids=["large once decompressed", "larger than it claims", "many profiles"],
)
def test_small_but_expensive_push_delays_no_other_push(threads: ThreadPoolExecutor, series: RawSeries) -> None:
    gate = Gate()

    def place(placement: str) -> ReplicaSet:
        if 'number="0"' in placement:
            gate.pass_through()
        return THREE

    distributor = ScriptedIngesters(always(STORED, STORED, STORED), place).distributor()
    assert sum(map(len, series.profiles)) < module.TAKES_TURNS_BYTES
    heavy = threads.submit(distributor.push, "team-b", [series], "heavy")
    assert gate.reached.wait(WAIT)
    assert outcomes([pushed(threads, distributor, 1)]) == {Outcome.STORED}
    gate.open.set()
    assert outcomes([heavy]) == {Outcome.STORED}


def test_no_push_of_many_at_once_is_lost_or_left_waiting(threads: ThreadPoolExecutor) -> None:
    """Ingesters ack on their own thread, like real ones, while twenty clients push continuously."""
    limits = replace(DEFAULT_LIMITS, max_global_series_per_tenant=0)
    ingesters = ScriptedIngesters(lambda batch, instance: None)
    distributor = ingesters.distributor(limits_of=lambda tenant: limits)
    done = threading.Event()

    def acknowledge() -> None:
        while not done.is_set():
            if ingesters.published.acquire(timeout=0.01):
                batch = ingesters.batches.pop(0)
                for instance in "abc":
                    ingesters.say(batch, instance, STORED)

    responder = threading.Thread(target=acknowledge)
    responder.start()
    try:
        results = [pushed(threads, distributor, number) for number in range(400)]
        assert outcomes(results) == {Outcome.STORED}
    finally:
        done.set()
        responder.join()
    assert (len(distributor._jobs), ingesters.batcher.outstanding_bytes) == (0, 0)
