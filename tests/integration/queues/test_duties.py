"""Each duty is made to fail, to hang and never to start. Health must name it by its deadline, and recover.

The tasks' own code runs against a real Redis, down to the call that does the work. Time passes by ageing the records.
"""

import math
import threading
import time
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest
from celery.exceptions import Ignore
from django.conf import settings

from ingest.adapters.alerting.receiver_records import ReceiverInfo, ReceiverKind, ReceiverRecords
from ingest.adapters.alerting.webhook import DeliveryResult
from ingest.adapters.cluster.ingester_status import listen
from ingest.adapters.cluster.ring_view import publish_status
from ingest.adapters.redis.keys import DUTIES_KEY, job_lock_key
from ingest.adapters.write_path.batch_writer import BatchWriter, PushMessage
from ingest.adapters.write_path.stall_monitor import StallMonitor
from ingest.alerting.rules.notifier import DeliveryOutcome, Notifier, Receiver, ReceiverUnavailableError
from ingest.clock import unix_ms
from ingest.jobs import audit, checks, compaction, disks, periodic, retention, rules, runs, ticks
from ingest.jobs.runs import JobFailedError, JobTakenError
from ingest.operations.duties import JOBS, Duty, PeriodicTask, deadline_seconds
from ingest.operations.duty_status import DutyState
from ingest.operations.facts import HealthFacts
from ingest.operations.health_status import HealthState, judge
from ingest.operations.periodic import CoalescingRunner
from ingest.storage.files.errors import StorageError
from tests.support.ring.rings import NOW_MS, snapshot, spaced
from tests.support.singletons import override
from tests.support.storage.ingester import Scene
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

RING = snapshot(spaced("AAA", "abc"), zones=True)
INGESTER = RING.instances[0].id
FAILS, HANGS, NEVER_STARTS = "fails", "hangs", "never starts"
RUNS = {task: partial(runs.run_task, task) for task in PeriodicTask}
TASKS = {duty: RUNS[job.task] for duty, job in JOBS.items()}


class Server:
    """The duties of a worker and of one ingester, of which one may have a fault."""

    def __init__(self, client, folder, monkeypatch) -> None:
        self.client, self.seconds = client, 0.0
        self.broken, self.fault = None, ""
        self.is_hanging, self.is_repaired = threading.Event(), threading.Event()
        self.task_results, self.threads = {}, []
        self._prepare_worker(monkeypatch)
        self._prepare_ingester(folder, monkeypatch)

    def work(self, duty, result=None, error=RuntimeError):
        """Stand in for the work of a duty."""
        if duty is self.broken and self.fault == FAILS:
            raise error("planted")
        if duty is self.broken and self.fault == HANGS:
            self.is_hanging.set()
            self.is_repaired.wait(HANG_SECONDS)
        return result

    def _prepare_worker(self, monkeypatch) -> None:
        consistent = SimpleNamespace(is_consistent=True, prepare_retention=lambda: True)
        for owner, name, replacement in (
            (periodic.storage, "get_storage_maintenance", lambda: consistent),
            (periodic, "_get_clock_watch", lambda: SimpleNamespace(poll=lambda: None)),
            (ticks, "request_maintenance", lambda flush: None),
            (ticks, "reroute_orphans", lambda: None),
            (periodic, "check_storage", lambda: None),
            (periodic.debuginfo, "fetch_wanted", lambda: self.work(Duty.TICK)),
            (periodic, "get_verdicts", lambda: None),
            (periodic.release_watch, "notify_releases", lambda _: self.work(Duty.RELEASE_MESSAGES, True)),
            (periodic.reports, "send_weekly", lambda _: self.work(Duty.WEEKLY_REPORT, True)),
            (ticks, "probe_block_reads", lambda *_: self.work(Duty.BLOCK_READS, True)),
            (rules, "repeat_alerts", lambda: None),
            (rules, "evaluate_due", lambda: self.work(Duty.RULES, math.inf)),
            (checks, "_due_jobs", lambda lane: [("check", lambda: self.work(Duty.CHECKS))] * (lane == "minute")),
            (checks, "_overdue_ms", lambda: 0),
            (checks, "_PATIENCE_SECONDS", 1.0),
            (checks.finding_records, "record_round", lambda *_: None),
            (checks.finding_records, "failing_everywhere", lambda *_: []),
            (compaction, "get_compaction_scope", lambda: SimpleNamespace(next_days=list)),
            (compaction, "_due", lambda _: self.work(Duty.COMPACTION, [])),
            (compaction, "OrmCompaction", lambda: SimpleNamespace(jobs=list)),
            (compaction, "update_sums", lambda: self.work(Duty.SUMS, 0)),
            (retention, "retain", lambda: self.work(Duty.RETENTION)),
            (periodic.incidents, "delete_expired", lambda: None),
            (periodic.release_watch, "delete_expired", lambda: None),
            (audit.AuditSteps, "run_step", lambda _: self.work(Duty.AUDIT)),
            (disks, "measure_disks", lambda: self.work(Duty.DISKS)),
            (runs, "PeriodicRunner", lambda *_: CoalescingRunner()),
            (runs, "new_throttle", lambda _: SimpleNamespace(admit=lambda: True)),
        ):
            monkeypatch.setattr(owner, name, replacement)
        self.notifier = Notifier(Receiver("webhook", None, lambda *_: True), lambda: self.seconds)

    def _prepare_ingester(self, folder, monkeypatch) -> None:
        self.scene, self.pushes = Scene(folder), 0
        self.scene.ingester.serve()
        add_all = self.scene.catalogue.add_all
        self.scene.catalogue.add_all = lambda blocks: add_all(self.work(Duty.UPLOADS, blocks, StorageError))
        connection = SimpleNamespace(execute=lambda *commands: [[b""], []][: len(commands)])
        self.writer = BatchWriter(connection, "queue", SimpleNamespace(commit=lambda _: self.work(Duty.WRITES, ())))
        self.stall_monitor = StallMonitor(self.writer, lambda: self._is_skipped(Duty.WRITES), lambda: self.seconds)
        clock = SimpleNamespace(time=time.time, monotonic=lambda: self.seconds)
        for module in ("service", "maintenance"):
            monkeypatch.setattr(f"ingest.ingester.{module}.time", clock)

    def run_everything(self) -> None:
        """Run each task once, and wait until it has ended or hangs."""
        self._expire_locks()
        steps = [(task, task) for task in dict.fromkeys(TASKS.values()) if not self._is_skipped_task(task)]
        steps += [(duty, step) for duty, step in self._other_steps().items() if not self._is_skipped(duty)]
        for name, step in steps:
            hanging = self.broken if self.broken in self._other_steps() else TASKS.get(self.broken)
            if self.is_hanging.is_set() and name is hanging:
                continue
            self.task_results.pop(name, None)
            was_hanging, thread = self.is_hanging.is_set(), threading.Thread(target=self._run, args=(name, step))
            self.threads.append(thread)
            thread.start()
            thread.join(0.1)  # most tasks end long before the next poll of wait_for
            wait_for(lambda: not thread.is_alive() or self.is_hanging.is_set() != was_hanging, f"{name} has run")  # noqa: B023
        ticks.note_tick()

    def _other_steps(self):
        return {Duty.WRITES: self._write, Duty.UPLOADS: self._upload, Duty.NOTIFICATIONS: self._notify}

    def _is_skipped(self, duty) -> bool:
        return duty is self.broken and self.fault == NEVER_STARTS

    def _is_skipped_task(self, task) -> bool:
        return self.fault == NEVER_STARTS and TASKS.get(self.broken) is task

    def _run(self, name, step) -> None:
        try:
            step()
        except JobFailedError, Ignore, RuntimeError:
            self.task_results[name] = False
        else:
            self.task_results[name] = True

    def _write(self) -> None:
        self.writer.store(PushMessage("batch", "me", ["payload"]))
        if not self.pushes or self.broken is Duty.UPLOADS:  # a block per round would take most of the time
            self.pushes += 1
            self.scene.write(self.pushes)

    def _upload(self) -> None:
        self.scene.ingester.flush()

    def _notify(self) -> None:
        has_ended = threading.Event()

        def deliver(_receiver) -> DeliveryOutcome:
            self.work(Duty.NOTIFICATIONS, error=ReceiverUnavailableError)
            has_ended.set()
            return DeliveryOutcome.DELIVERED

        store = SimpleNamespace(try_again=has_ended.set)
        self.notifier.enqueue("group", SimpleNamespace(is_for=lambda _: True, deliver=deliver, store=store))
        assert has_ended.wait(HANG_SECONDS)
        wait_for(lambda: not self.notifier._is_busy, "the outcome is recorded")

    def pass_time(self, seconds) -> None:
        """Let time pass in steps that are too short for a gap between ticks, and run everything after each."""
        steps = math.ceil(seconds / 55)
        for _ in range(steps):
            self.seconds += seconds / steps
            for name, value in self.client.hgetall(DUTIES_KEY).items():
                if not name.endswith((b":stall", b":postponed")):
                    self.client.hset(DUTIES_KEY, name, float(value) - seconds / steps)
            self.run_everything()

    def _expire_locks(self) -> None:
        self.client.delete(*(job_lock_key(job.lock.name) for job in JOBS.values() if job.lock))

    def facts(self) -> HealthFacts:
        status = replace(self.scene.ingester.status(), write_stall_seconds=self.stall_monitor.poll())
        if self.broken is Duty.WRITES and self.fault == FAILS:
            status = replace(status, read_only_reason="The disk is full.")
        publish_status(self.client, INGESTER, status.as_dict())
        found = listen(self.client, RING.instances, 1000)
        return HealthFacts(RING, NOW_MS, 15_000, found.reports, duties=found.duties(()))

    def repair(self) -> None:
        self.broken, self.fault = None, ""
        self.is_repaired.set()
        for thread in self.threads:
            thread.join()
        self.is_hanging.clear()


@pytest.fixture
def installation(client, tmp_path, monkeypatch, settings):
    settings.INGEST = replace(settings.INGEST, release_webhook="http://127.0.0.1:9/", weekly_report=True)
    made = Server(client, tmp_path, monkeypatch)
    fresh = dict.fromkeys(("job_runners", "lanes", "notification_stalls", "tenant_notifiers", "receiver_records"))
    with override(
        redis=client, notifiers=[made.notifier], analysis_throttle=SimpleNamespace(admit=lambda: True), **fresh
    ):
        yield made
        made.repair()
    made.notifier.close()
    made.scene.ingester.close()


def state_of(facts, duty):
    [status] = [status for status in facts.duties if status.duty is duty and status.ingester in ("", INGESTER)]
    return status.state


@pytest.mark.parametrize("fault", [FAILS, HANGS, NEVER_STARTS])
@pytest.mark.parametrize("duty", Duty)
@pytest.mark.generated
def test_health_names_a_duty_by_its_deadline_and_recovers(installation, duty, fault) -> None:
    deadline = deadline_seconds(duty, settings.INGEST)
    installation.run_everything()
    facts = installation.facts()
    assert judge(facts).state is HealthState.OK
    assert state_of(facts, duty) is DutyState.OK

    installation.broken, installation.fault = duty, fault
    installation.run_everything()
    installation.facts()
    installation.pass_time(0.5 * deadline)
    assert state_of(installation.facts(), duty) is not DutyState.OVERDUE
    installation.pass_time(0.51 * deadline)
    facts = installation.facts()
    assert state_of(facts, duty) is DutyState.OVERDUE
    kinds = {cause.kind for cause in judge(facts).causes}
    assert kinds & ({"stalled", "refusing"} if duty is Duty.WRITES else {duty.value})
    if duty in TASKS and fault != NEVER_STARTS:
        assert not installation.task_results.get(TASKS[duty]), "Celery must not report a success"

    installation.repair()
    for _ in range(2):  # a delivery is reported by the task after it
        installation.run_everything()
    assert judge(installation.facts()).state is HealthState.OK


def test_rules_are_overdue_while_every_group_waits_for_a_retry(installation) -> None:
    installation.run_everything()
    rules.record_evaluation(is_complete=False)
    installation.pass_time(1.01 * deadline_seconds(Duty.RULES, settings.INGEST))
    assert state_of(installation.facts(), Duty.RULES) is DutyState.OVERDUE
    assert not installation.task_results[TASKS[Duty.RULES]]

    rules.record_evaluation(is_complete=True)
    installation.run_everything()
    assert state_of(installation.facts(), Duty.RULES) is DutyState.OK
    assert installation.task_results[TASKS[Duty.RULES]]


def test_checks_are_overdue_while_one_fails_for_every_service(installation, monkeypatch) -> None:
    monkeypatch.setattr(checks.finding_records, "failing_everywhere", lambda *_: ["rises"])
    installation.run_everything()
    installation.pass_time(1.01 * deadline_seconds(Duty.CHECKS, settings.INGEST))
    assert state_of(installation.facts(), Duty.CHECKS) is DutyState.OVERDUE
    assert not installation.task_results[TASKS[Duty.CHECKS]]


def test_a_job_that_another_worker_has_taken_is_neither_a_failure_nor_a_success(installation, monkeypatch) -> None:
    def taken() -> None:
        raise JobTakenError

    monkeypatch.setattr(retention, "retain", taken)
    installation.run_everything()
    assert installation.task_results[TASKS[Duty.RETENTION]]
    assert state_of(installation.facts(), Duty.RETENTION) is DutyState.UNKNOWN


def test_lost_records_mean_unknown_until_one_deadline_has_passed(installation, client) -> None:
    installation.run_everything()
    client.flushall()
    assert {state_of(installation.facts(), duty) for duty in JOBS} == {DutyState.UNKNOWN}

    installation.broken, installation.fault = Duty.RULES, FAILS
    installation.run_everything()
    installation.pass_time(0.9 * deadline_seconds(Duty.RULES, settings.INGEST))
    assert state_of(installation.facts(), Duty.RULES) is DutyState.UNKNOWN
    installation.pass_time(0.2 * deadline_seconds(Duty.RULES, settings.INGEST))
    assert state_of(installation.facts(), Duty.RULES) is DutyState.OVERDUE


@pytest.mark.parametrize("step_seconds", [86_400, -86_400])
def test_no_duty_is_overdue_after_a_night_without_a_server_or_a_step_of_the_clock(installation, client, step_seconds):
    installation.run_everything()
    for name, value in client.hgetall(DUTIES_KEY).items():
        client.hset(DUTIES_KEY, name, float(value) - step_seconds)
    assert judge(installation.facts()).state is HealthState.OK
    ticks.note_tick()
    assert judge(installation.facts()).state is HealthState.OK


@pytest.mark.parametrize(("ticking_seconds", "state"), [(0, DutyState.OK), (3600, DutyState.OVERDUE)])
def test_the_delay_of_a_rule_group_counts_only_since_the_workers_have_returned(
    installation, client, ticking_seconds: int, state: DutyState
) -> None:
    installation.run_everything()
    client.hset(DUTIES_KEY, "ticking-since", time.time() - ticking_seconds)
    with override(rule_stalls=None):
        rules._report_delay(86_400)
    assert state_of(installation.facts(), Duty.RULES) is state


def test_a_new_duty_is_not_overdue_during_or_after_an_upgrade(installation, client) -> None:
    installation.run_everything()
    client.hset(DUTIES_KEY, "ticking-since", time.time() - 86_400)
    client.hdel(DUTIES_KEY, Duty.SUMS, f"{Duty.SUMS}:since")  # as if only older workers had run
    assert state_of(installation.facts(), Duty.SUMS) is DutyState.UNKNOWN
    ticks.note_tick()
    assert state_of(installation.facts(), Duty.SUMS) is DutyState.UNKNOWN


def test_a_disabled_job_is_idle(installation, settings) -> None:
    installation.run_everything()
    settings.INGEST = replace(settings.INGEST, weekly_report=False)
    installation.broken, installation.fault = Duty.WEEKLY_REPORT, FAILS
    installation.run_everything()
    assert state_of(installation.facts(), Duty.WEEKLY_REPORT) is DutyState.IDLE
    assert installation.task_results[TASKS[Duty.WEEKLY_REPORT]]


def test_a_receiver_that_fails_on_other_workers_is_overdue_until_it_accepts(installation, client) -> None:
    records, receiver = ReceiverRecords(client), ReceiverInfo("webhook", ReceiverKind.WEBHOOK, "", "digest")
    deadline_ms = round(1000 * deadline_seconds(Duty.NOTIFICATIONS, settings.INGEST))
    for age_ms in (deadline_ms + 1000, 0):
        records.note(receiver, DeliveryResult(problem="Connection refused."), unix_ms() - age_ms)
    installation.run_everything()
    client.hset(DUTIES_KEY, "ticking-since", time.time() - 86_400)
    assert state_of(installation.facts(), Duty.NOTIFICATIONS) is DutyState.OVERDUE

    records.note(receiver, DeliveryResult(), unix_ms())
    installation.run_everything()
    assert state_of(installation.facts(), Duty.NOTIFICATIONS) is DutyState.OK
