"""The Celery tasks. Each task delegates to a use case.

Acks and responses go to a Redis list per caller, so no result backend is needed. An ingester's reads, maintenance and
slow commands continue on their own threads after the task has returned.
"""

from __future__ import annotations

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
from ingest.wiring import ingester, processes
from ring.core.desc import MAIN_REDIS

MAINTAIN_TASK = "ingest.maintain"
TICK_TASK = "ingest.tick"
RETAIN_TASK = "ingest.retain"
COMPACT_TASK = "ingest.compact"
WATCH_TASK = "ingest.watch_releases"
RULES_TASK = "ingest.evaluate_rules"
FINDINGS_TASK = "ingest.judge_attention"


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


@shared_task(name=MAINTAIN_TASK, ignore_result=True)
def maintain(flush: bool) -> None:
    """Seal this ingester's heads that are due, and upload blocks. With ``flush``, all heads are sealed."""
    periodic.watch_clock()
    processes.get_write_times().note({})  # retry write times that the last commit could not store in Redis
    ingester.get_ingester().maintenance.wake(flush)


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


@shared_task(name=TICK_TASK, ignore_result=True)
def tick() -> None:
    """Trigger maintenance on every ingester in the ring, and handle the queues of ingesters that have left."""
    periodic.tick()


@shared_task(name=RETAIN_TASK, ignore_result=True)
def retain() -> None:
    """Add missing blocks to the catalogue, then mark and delete blocks that are past their retention period."""
    periodic.repair_catalogue()
    periodic.retain()


@shared_task(name=COMPACT_TASK, ignore_result=True)
def compact() -> None:
    """Plan compaction jobs and send them to workers."""
    periodic.compact()


@shared_task(name=WATCH_TASK, ignore_result=True)
def watch_releases() -> None:
    """Send messages about new releases to the operator's webhook."""
    periodic.watch_releases()


@shared_task(name=RULES_TASK, ignore_result=True)
def evaluate_rules() -> None:
    """Evaluate the rules that are due, and send alert notifications."""
    periodic.evaluate_rules()


@shared_task(name=FINDINGS_TASK, ignore_result=True)
def judge_findings() -> None:
    """Scan the tenants' profiles for findings."""
    periodic.judge_findings()


@shared_task(name=TEST_TASK, ignore_result=True)
def test_receiver(order_name: str, reply_to: str) -> None:
    """Send a test notification to an alert or release receiver."""
    receivers.carry_out_test(order_name, reply_to)


@shared_task(name=compaction.JOB_TASK, ignore_result=True)
def compact_job(job: int) -> None:
    """Run one compaction job."""
    compaction.carry_out(job)


@shared_task(name=READ_DEBUGINFO_TASK, ignore_result=True)
def read_debuginfo(tenant: str, build_id: str) -> None:
    """Extract the symbols of an uploaded binary."""
    debuginfo.read(tenant, build_id)


@shared_task(name=debuginfo.FETCH_TASK, ignore_result=True)
def fetch_debuginfo(tenant: str, build_id: str) -> None:
    """Fetch the debug information of a binary from the debuginfod server."""
    debuginfo.fetch(tenant, build_id)
