"""Health follows the outcomes of requests, whatever the heartbeats say."""

import itertools
import random
from collections import Counter, defaultdict

import pytest

from ingest.operations.facts import HealthFacts, IngesterReport
from ingest.operations.health_status import HealthState, faulty_subjects, judge, stop_risks
from ingest.operations.outcomes import (
    FAILED,
    HEALTH_BUCKETS,
    PUSHES,
    QUERIES,
    TOTAL,
    FailureReason,
    OutcomeRecorder,
    RecentOutcomes,
    judge_outcomes,
    recent_buckets,
)
from ring.core.availability import Coverage
from tests.support.ring.rings import NOW_MS, snapshot, spaced

RING = snapshot(spaced("AAA", "abc"), zones=True)
STALLED = IngesterReport(is_stalled=True)


def facts(**more):
    return HealthFacts(RING, NOW_MS, 15_000, **more)


class WebProcesses:
    def __init__(self, count=1, seconds=1000.0):
        self.seconds = seconds
        self.recorders = [OutcomeRecorder(lambda: self.seconds) for _ in range(count)]
        self.buckets = defaultdict(Counter)
        self.check()

    def check(self, faulty=()):
        """Share the outcomes, let two seconds pass, and return the health status."""
        for recorder in self.recorders:
            for number, counts in recorder.drain(self.seconds, faulty).items():
                self.buckets[number].update(counts)
        recent = [self.buckets[number] for number in recent_buckets(self.seconds, HEALTH_BUCKETS)]
        self.seconds += 2
        return judge(facts(outcomes=judge_outcomes(recent)))

    def total(self, subject, measure):
        return sum(bucket[subject, measure] for bucket in self.buckets.values())


@pytest.mark.parametrize("seed", range(20))
def test_a_failing_tenth_is_named_after_30_seconds_and_forgotten_within_a_minute(seed):
    generator = random.Random(seed)
    web = WebProcesses(generator.randint(1, 4), generator.uniform(1000, 2000))
    subject, reason = generator.choice([PUSHES, QUERIES]), generator.choice(list(FailureReason))
    requests = itertools.count(1)

    def play(seconds, per_check, every_nth_fails):
        for _ in range(seconds // 2):
            for number in itertools.islice(requests, per_check):
                has_failed = every_nth_fails and number % every_nth_fails == 0
                generator.choice(web.recorders).record(subject, 0.1, reason if has_failed else None)
            yield web.check()

    assert {status.state for status in play(20, generator.choice([0, 5, 200]), 0)} == {HealthState.OK}
    for status in list(play(60, generator.choice([1, 3, 20]), generator.choice([1, 3, 10])))[14:]:
        [cause] = status.causes
        assert subject.strip("[]") in cause.text
        assert (cause.kind == "overload") == (reason is FailureReason.OVERLOAD)
        assert (status.state, status.is_ready) == (HealthState.DEGRADED, True)
    assert list(play(44, generator.choice([0, 5]), 0))[-1].state is HealthState.OK


def test_a_rare_failure_is_not_ill_health():
    web = WebProcesses()
    for number in range(100):
        web.recorders[0].record(PUSHES, 0.1, None if number else FailureReason.DEADLINE)
    assert web.check().state is HealthState.OK


def test_the_repair_of_a_named_fault_excuses_its_failures_but_no_later_ones():
    web = WebProcesses()
    [recorder] = web.recorders
    recorder.record(PUSHES, 1, FailureReason.UNAVAILABLE)
    assert web.check(faulty={PUSHES}).pushes is Coverage.SOME
    assert web.check().state is HealthState.OK
    recorder.record(PUSHES, 5, FailureReason.DEADLINE)  # began before the repair
    assert web.check().state is HealthState.OK
    recorder.record(PUSHES, 1, FailureReason.INTERNAL)
    assert web.check().pushes is Coverage.SOME
    assert (web.total(PUSHES, TOTAL), web.total(PUSHES, FAILED)) == (3, 3)


def test_outcomes_keep_their_time_while_redis_is_unavailable():
    web = WebProcesses()
    web.recorders[0].record(PUSHES, 1, FailureReason.UNAVAILABLE)
    web.recorders[0].defer({PUSHES})
    web.seconds += 25
    assert web.check().state is HealthState.OK
    assert [number for number, counts in web.buckets.items() if counts[PUSHES, FAILED]] == [100]


def test_an_ingester_is_slow_until_it_acks_in_time_again():
    web = WebProcesses()
    web.recorders[0].record("i1", 7, FailureReason.DEADLINE)
    assert [(cause.kind, cause.ingesters) for cause in web.check().causes] == [("slow", ("i1",))]
    web.seconds += 10
    web.recorders[0].record("i1", 0.01)
    assert web.check().state is HealthState.OK


@pytest.mark.parametrize(
    "fault", [{"reports": {"i1": STALLED}}, {"outcomes": RecentOutcomes(late_ingesters=frozenset({"i1"}))}]
)
def test_only_the_ingester_that_does_not_store_in_time_may_be_stopped(fault):
    assert judge(facts(**fault)).state is HealthState.DEGRADED
    assert [name for name, risk in stop_risks(facts(**fault)).items() if not risk] == ["i1"]


@pytest.mark.parametrize("report", [STALLED, IngesterReport(is_behind=True)])
def test_congestion_neither_ends_readiness_nor_excuses_failures(report):
    congested = facts(reports={"i0": report, "i1": report})
    assert (judge(congested).state, judge(congested).is_ready) == (HealthState.DOWN, True)
    assert faulty_subjects(congested) == set()
    full = IngesterReport(rejection="The disk is full.")
    assert not judge(facts(reports={"i0": report, "i1": full, "i2": full})).is_ready


def test_an_ingester_whose_acks_are_missing_does_not_count_when_another_is_to_be_stopped() -> None:
    recorder, (silent, *others) = OutcomeRecorder(lambda: 1000.0), RING.topology.ids
    recorder.record_missing(silent, 6.0)
    [bucket] = recorder.drain(1000.0, ()).values()
    found = facts(outcomes=judge_outcomes([bucket]))

    assert bucket[silent, TOTAL] == 0, "the latency of acks is unaffected"
    assert [cause.ingesters for cause in judge(found).causes] == [(silent,)]
    assert all(stop_risks(found)[name] for name in others)
