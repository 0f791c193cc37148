"""The Celery tasks. Each task delegates to a use case.

Acks and responses go to a Redis list per caller, so no result backend is needed. A task returns only when its work is
done, with two exceptions that reply by themselves: an ingester's reads, and its slow commands, which its stop awaits.
"""

from functools import partial

from celery import Task, shared_task

from ingest.adapters.alerting.receiver_records import TEST_TASK
from ingest.adapters.cluster.ingester_commands import CommandExecutor
from ingest.adapters.cluster.redis_commands import CONTROL_TASK, claim_command, send_result
from ingest.adapters.read_path.direct_reads import READ_TASK
from ingest.adapters.read_path.redis_sources import READ_BLOCKS_TASK
from ingest.adapters.write_path.batch_writer import BARRIER_TASK, WRITE_TASK, PushMessage
from ingest.application import receivers
from ingest.application.debuginfo import READ_DEBUGINFO_TASK
from ingest.jobs import compaction, debuginfo, periodic
from ingest.jobs.runs import JobFailedError, run_task
from ingest.operations.duties import PeriodicTask
from ingest.wiring import ingester, processes
from ring.core.desc import MAIN_REDIS

MAINTAIN_TASK = "ingest.maintain"

#: Declares a task that neither waits for the worker's pool nor occupies it. See ``task_pools``.
_task_with_own_thread = partial(shared_task, ignore_result=True, has_own_thread=True, throws=(JobFailedError,))


@shared_task(name=WRITE_TASK, ignore_result=True, bind=True)
def write(task: Task, batch_id: str, reply_to: str, payload_names: list[str]) -> None:
    """Store a distributor's batch in this ingester's WAL and heads, and acknowledge it.

    The payloads and the ack are on the Redis that delivered the task.
    """
    writer = ingester.get_batch_writers()[task.request.get("queue_redis", MAIN_REDIS)]
    writer.store(PushMessage(batch_id, reply_to, payload_names))


@shared_task(name=BARRIER_TASK, ignore_result=True)
def write_barrier(name: str) -> None:
    """Notify this ingester, which is leaving, that the writes ahead of this task are stored."""
    for writer in ingester.get_batch_writers().values():
        writer.pass_barrier(name)


@shared_task(name=READ_TASK, ignore_result=True)
def read(source: str, request_name: str, reply_to: str) -> None:
    """Run a query on this ingester's heads and local blocks. It is called directly, without Celery's signals."""
    ingester.get_ingester_worker().read(source, request_name, reply_to)


@_task_with_own_thread(name=MAINTAIN_TASK)
def maintain(flush: bool) -> None:
    """Seal this ingester's heads that are due, and upload blocks. With ``flush``, all heads are sealed."""
    periodic.maintain_ingester(flush)


@shared_task(name=CONTROL_TASK, ignore_result=True)
def control(order_name: str, reply_to: str) -> None:
    """Execute an operator's command, unless its caller has timed out."""
    client = processes.get_redis()
    if (command := claim_command(client, order_name)) is not None:
        CommandExecutor(ingester.RUNNING_PROCESS.result()).execute(command, partial(send_result, client, reply_to))


@shared_task(name=READ_BLOCKS_TASK, ignore_result=True)
def read_blocks(source: str, request_name: str, reply_to: str) -> None:
    """Run a query on blocks in the bucket."""
    processes.get_block_worker().read(source, request_name, reply_to)


@_task_with_own_thread(name=PeriodicTask.TICK.value)
def tick() -> None:
    """Trigger maintenance on every ingester in the ring, and handle the queues of ingesters that have left."""
    run_task(PeriodicTask.TICK)


@_task_with_own_thread(name=PeriodicTask.RETAIN.value)
def retain() -> None:
    """Audit a part of the bucket, then mark and delete blocks that are past their retention period."""
    run_task(PeriodicTask.RETAIN)


@_task_with_own_thread(name=PeriodicTask.COMPACT.value)
def compact() -> None:
    """Plan compaction jobs and send them to workers."""
    run_task(PeriodicTask.COMPACT)


@_task_with_own_thread(name=PeriodicTask.WATCH_RELEASES.value)
def watch_releases() -> None:
    """Send messages about new releases to the operator's webhook."""
    run_task(PeriodicTask.WATCH_RELEASES)


@_task_with_own_thread(name=PeriodicTask.EVALUATE_RULES.value)
def evaluate_rules() -> None:
    """Evaluate the rules that are due, and send alert notifications."""
    run_task(PeriodicTask.EVALUATE_RULES)


@_task_with_own_thread(name=PeriodicTask.JUDGE_FINDINGS.value)
def judge_findings() -> None:
    """Scan the tenants' profiles for findings."""
    run_task(PeriodicTask.JUDGE_FINDINGS)


@_task_with_own_thread(name=TEST_TASK)
def test_receiver(order_name: str, reply_to: str) -> None:
    """Send a test notification to an alert or release receiver."""
    receivers.carry_out_test(order_name, reply_to)


@shared_task(name=compaction.JOB_TASK, ignore_result=True, throws=(JobFailedError,))
def compact_job(job: int) -> None:
    """Run one compaction job."""
    compaction.carry_out(job)


@shared_task(name=READ_DEBUGINFO_TASK, ignore_result=True, throws=(JobFailedError,))
def read_debuginfo(tenant: str, build_id: str) -> None:
    """Extract the symbols of an uploaded binary."""
    debuginfo.read(tenant, build_id)


@shared_task(name=debuginfo.FETCH_TASK, ignore_result=True, throws=(JobFailedError,))
def fetch_debuginfo(tenant: str, build_id: str) -> None:
    """Fetch the debug information of a binary from the debuginfod server."""
    debuginfo.fetch(tenant, build_id)
