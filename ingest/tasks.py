"""The Celery tasks. Each hands over to a use case; an ingester's tasks return before the work is done.

Askers are answered through Redis lists of their own, so nothing here needs a result backend. Pushes are messages of a
task too, which ingesters read by themselves (:mod:`ingest.adapters.write_path.push_queue`).
"""

from __future__ import annotations

from celery import shared_task

from ingest.adapters.alerting.receiver_records import TEST_TASK
from ingest.adapters.cluster.redis_commands import CONTROL_TASK
from ingest.adapters.read_path.redis_sources import READ_BLOCKS_TASK, READ_TASK
from ingest.wiring import administration, compaction, debuginfo, periodic, processes, receivers

MAINTAIN_TASK = "ingest.maintain"
TICK_TASK = "ingest.tick"
RETAIN_TASK = "ingest.retain"
COMPACT_TASK = "ingest.compact"
WATCH_TASK = "ingest.watch_releases"
RULES_TASK = "ingest.evaluate_rules"
ATTENTION_TASK = "ingest.judge_attention"


@shared_task(name=READ_TASK, ignore_result=True)
def read(source: str, request_name: str, reply_to: str) -> None:
    """Answer a query from this ingester's heads and local blocks."""
    processes.ingester_worker().read(source, request_name, reply_to)


@shared_task(name=MAINTAIN_TASK, ignore_result=True)
def maintain(flush: bool) -> None:
    """Have this ingester seal what is due and upload; with ``flush`` everything is due."""
    periodic.watch_clock()
    processes.get_write_times().note({})  # what Redis did not take with the last commit
    processes.ingester_worker().maintain(flush)


@shared_task(name=CONTROL_TASK, ignore_result=True)
def control(order_name: str, reply_to: str) -> None:
    """Follow an operator's order."""
    administration.follow_order(order_name, reply_to)


@shared_task(name=READ_BLOCKS_TASK, ignore_result=True)
def read_blocks(source: str, request_name: str, reply_to: str) -> None:
    """Answer a query from blocks of the bucket."""
    processes.block_worker().read(source, request_name, reply_to)


@shared_task(name=TICK_TASK, ignore_result=True)
def tick() -> None:
    """Have every ingester of the ring do its periodic work, and see to the queues of those that left it."""
    periodic.tick()


@shared_task(name=RETAIN_TASK, ignore_result=True)
def retain() -> None:
    """Add blocks that the catalogue lacks; mark and delete those that are older than their tenants keep them."""
    periodic.mend()
    periodic.retain()


@shared_task(name=COMPACT_TASK, ignore_result=True)
def compact() -> None:
    """Plan which blocks are merged, and send jobs to workers."""
    periodic.compact()


@shared_task(name=WATCH_TASK, ignore_result=True)
def watch_releases() -> None:
    """Send messages about new releases to the operator's webhook."""
    periodic.watch_releases()


@shared_task(name=RULES_TASK, ignore_result=True)
def evaluate_rules() -> None:
    """Evaluate the rules that are due, and tell of alerts."""
    periodic.evaluate_rules()


@shared_task(name=ATTENTION_TASK, ignore_result=True)
def judge_attention() -> None:
    """Look for what needs attention in the profiles of tenants."""
    periodic.judge_attention()


@shared_task(name=TEST_TASK, ignore_result=True)
def test_receiver(order_name: str, reply_to: str) -> None:
    """Send a receiver of alerts or releases a test."""
    receivers.carry_out_test(order_name, reply_to)


@shared_task(name=compaction.JOB_TASK, ignore_result=True)
def compact_job(job: int) -> None:
    """Merge the blocks of one job."""
    compaction.carry_out(job)


@shared_task(name=debuginfo.READ_TASK, ignore_result=True)
def read_debuginfo(tenant: str, build_id: str) -> None:
    """Make symbols of a binary that was uploaded."""
    debuginfo.read(tenant, build_id)


@shared_task(name=debuginfo.FETCH_TASK, ignore_result=True)
def fetch_debuginfo(tenant: str, build_id: str) -> None:
    """Ask the debuginfod server for the debug information of a binary."""
    debuginfo.fetch(tenant, build_id)
