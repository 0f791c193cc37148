"""``phlareweb queues``: lists the ingesters' queues, and reroutes or purges the queue of a removed ingester."""

from argparse import ArgumentParser
from typing import Any

import redis
from django.core.management.base import CommandError

from ingest.adapters.write_path.redis_queues import QueueInfo
from ingest.application.ring import purge_queue, reroute_queue
from ingest.distributor.reroute import QueueOutcome, QueuesUnreachableError
from ingest.management.examples import CommandWithExamples
from ingest.wiring import processes, queues
from ring.core.desc import MAIN_REDIS, Instance
from ring.errors import RingError

_HELP = """\
list      show each queue with its number of pushes and reads, and the age of its oldest push.
          A queue is marked "gone" if its ingester has left the ring, and "moved" if it now uses another Redis.
reroute   send the queued pushes of an ingester that will not return to the current owners of their series.
          Workers do this automatically once the ingester has been out of the ring for a heartbeat timeout.
purge     delete the queued messages. No acknowledged push is lost, because a quorum of ingesters has stored it.

reroute and purge reject an ingester that is still in the ring. Remove it first with "phlareweb ring forget".
"""


class Command(CommandWithExamples):
    """Lists, reroutes and purges the queues of ingesters."""

    help = "List the queues of ingesters, or reroute or purge the queue of an ingester that left the ring."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _HELP

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        actions = parser.add_subparsers(dest="action")
        actions.add_parser("list", help="show every queue (the default)")
        for name, what in (("reroute", "store the queued pushes on other ingesters"), ("purge", "delete its messages")):
            action = actions.add_parser(name, help=f"for an ingester that left the ring: {what}")
            action.add_argument("instance", help="id of the ingester")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the action."""
        match options["action"]:
            case "reroute":
                self._report(reroute_queue(options["instance"]))
            case "purge":
                self._report(purge_queue(options["instance"]))
            case _:
                self._list()

    def _list(self) -> None:
        everywhere, ring = queues.get_queues(), processes.get_ring()
        try:
            ring.refresh()
        except (redis.RedisError, RingError) as error:
            raise CommandError(f"Redis is unavailable: {error}") from error
        members = ring.snapshot.ring
        problems = [
            (
                f"Redis {name} is not in PHLARE_QUEUE_REDIS_URLS of this command, so its queues are missing from "
                "the output."
            )
            for name in sorted({member.queue_redis for member in members} - everywhere.keys())
        ]
        rows: list[tuple[str, ...]] = [("INGESTER", "PUSHES", "READS", "OLDEST PUSH", "IN THE RING", "REDIS")]
        for name, waiting in everywhere.items():
            try:
                infos = waiting.infos(
                    {member.id for member in members if member.queue_redis == name} | waiting.instances()
                )
            except QueuesUnreachableError as error:
                problems.append(f"Redis {name} is unavailable: {error}")
                continue
            rows += [_cells(info, members.get(info.instance), name) for info in infos]
        columns = len(rows[0]) - (len(everywhere) == 1)
        widths = [max(len(row[column]) for row in rows) for column in range(columns)]
        for row in rows:
            self.stdout.write("  ".join(map(str.ljust, row, widths, strict=False)).rstrip())
        if problems:
            raise CommandError(" ".join(problems))

    def _report(self, done: QueueOutcome) -> None:
        self.stdout.write(
            f"{done.instance}: {done.messages} messages removed, {done.records} records stored elsewhere, "
            f"{done.refused} rejected, {done.gone} payloads had expired, {done.damaged} damaged, "
            f"{done.reads} reads dropped"
        )
        if done.why_left:
            raise CommandError(f"{done.left} messages are left: {done.why_left}")


def _cells(info: QueueInfo, member: Instance | None, redis_name: str) -> tuple[str, ...]:
    if not info.messages:
        age = "-"
    else:
        age = "expired" if info.oldest_seconds is None else f"{info.oldest_seconds:.0f} s"
    presence = "gone" if member is None else "yes" if member.reads_from(redis_name) else "moved"
    reads = str(info.reads) if redis_name == MAIN_REDIS else "-"  # reads are always queued on the main Redis
    return info.instance, str(info.messages), reads, age, presence, redis_name
