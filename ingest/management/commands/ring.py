"""``phlareweb ring``: inspects the ring and runs actions on its instances.

The actions are the same as in the REST API and on the ring page, and are audited in the same way. ``ready`` runs as a
probe every few seconds and must start quickly, so each subcommand imports its dependencies lazily.
"""

import json
import sys
from argparse import ArgumentParser
from collections.abc import Mapping
from dataclasses import asdict
from datetime import UTC, datetime
from typing import Any

import redis
from django.conf import settings
from django.core.management.base import BaseCommand, CommandError

from ingest.adapters.cluster.ingester_status import parse_status, why_not_ready
from ingest.adapters.redis.keys import ingester_status_key
from ingest.adapters.redis.redis_connections import redis_client
from ingest.management.operator_name import operator_name
from ingest.management.typed_options import whole_number
from ingest.operations.facts import Condition, HealthFacts, conditions
from ingest.operations.health_status import judge, stop_risks
from ingest.operations.types import ActionResult, Actor, QueueAction
from ring.config import RingConfig
from ring.core.availability import Coverage
from ring.core.hashring import Snapshot
from ring.redis_store import HISTORY_ENTRIES, RedisRingStore
from ring.status import ABSENT, InstanceStatus, RingStatus, ring_status

#: How long the command waits for Redis.
_TIMEOUT_SECONDS = 5.0


class Command(BaseCommand):
    """Shows the ring and its history, and changes its entries."""

    help = "Show the ring and its history, or act on one instance."
    #: System checks import the web application, which is too slow for a probe.
    requires_system_checks: list[str] = []

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the subcommands."""
        actions = parser.add_subparsers(dest="action", required=True)
        status = actions.add_parser("status", help="show every instance and any problems")
        status.add_argument("--json", action="store_true", help="print JSON")
        history = actions.add_parser("history", help="list what changed, newest first")
        history.add_argument("--json", action="store_true", help="print JSON")
        history.add_argument("--limit", type=whole_number, default=50)
        ready = actions.add_parser(
            "ready",
            help=(
                "exit with 0 if pushes are accepted (with an id: if that ingester is ready); otherwise "
                "print the reason and exit with 1"
            ),
        )
        ready.add_argument("instance", nargs="?")
        can_stop = actions.add_parser(
            "can-stop",
            help="exit with 0 if an ingester can be taken down now; otherwise print the risk and exit with 1",
        )
        can_stop.add_argument("instance")
        forget = actions.add_parser("forget", help="remove an instance that will not come back")
        forget.add_argument("instance")
        forget.add_argument(
            "--force", action="store_true", help="remove it even if it is healthy, or may have the last copy of data"
        )
        queue_actions = [queue_action.value for queue_action in QueueAction]
        forget.add_argument(
            "--queue",
            choices=queue_actions,
            default=queue_actions[0],
            help="what to do with the messages in the instance's queue",
        )
        read_only = actions.add_parser(
            "read-only", help="stop pushes to an instance; the instance still serves queries"
        )
        read_only.add_argument("instance")
        read_only.add_argument("--off", action="store_true", help="accept pushes again")
        flush = actions.add_parser("flush", help="flush an ingester: upload all its data")
        flush.add_argument("instance")
        flush.add_argument("--wait", action="store_true", help="wait until the upload has finished")
        prepare = actions.add_parser(
            "prepare-shutdown",
            help="make an ingester upload everything and unregister from the ring at its next shutdown",
        )
        prepare.add_argument("instance")
        choice = prepare.add_mutually_exclusive_group()
        choice.add_argument(
            "--off",
            action="store_true",
            help="undo prepare-shutdown, so that the next shutdown follows the normal settings",
        )
        choice.add_argument("--show", action="store_true", help="only show what the next shutdown will do")
        shutdown = actions.add_parser("shutdown", help="have an ingester upload everything and leave the ring now")
        shutdown.add_argument("instance")
        restart = actions.add_parser("restart", help="bring back an ingester that was shut down")
        restart.add_argument("instance")
        retire = actions.add_parser(
            "retire", help="upload the data that stopped ingesters left in this data directory, then remove them"
        )
        retire.add_argument("instances", nargs="+", metavar="instance")

    def handle(self, *_args: Any, **options: Any) -> None:
        """Run the subcommand."""
        if options["action"] in ("status", "history", "ready", "can-stop"):
            self._inspect(options)
        elif options["action"] == "retire":
            self._retire(options["instances"])
        else:
            self._act(options)

    def _retire(self, instances: list[str]) -> None:
        from ingest.application.retirement import retire_all

        retired = 0
        for result in retire_all(instances):
            self.stdout.write(result.message)
            self.stdout.flush()
            retired += result.is_good
        if retired < len(instances):
            sys.exit(1)

    def _inspect(self, options: dict[str, Any]) -> None:
        config: RingConfig = settings.RING
        client = redis_client(settings.REDIS_URL, _TIMEOUT_SECONDS, _TIMEOUT_SECONDS)
        store = RedisRingStore(client, config.name)
        try:
            match options["action"]:
                case "status":
                    self._status(store, config, options["json"])
                case "history":
                    self._history(store, options["json"], options["limit"])
                case "can-stop":
                    self._can_stop(store, options["instance"])
                case "ready" if options["instance"] is None:
                    self._all_ready()
                case "ready":
                    self._ready(store, options["instance"])
        except redis.RedisError as error:
            raise CommandError(f"Redis is unavailable: {error}") from error
        finally:
            client.close()

    def _act(self, options: dict[str, Any]) -> None:
        from ingest.application.ring import get_ring_actions

        actions = get_ring_actions()
        instance, actor = options["instance"], Actor(operator_name(), "manage.py")
        match options["action"]:
            case "forget":
                result = actions.forget(actor, instance, options["force"], QueueAction(options["queue"]))
            case "read-only":
                result = actions.set_read_only(actor, instance, not options["off"])
            case "flush":
                result = actions.flush(actor, instance, options["wait"])
            case "shutdown":
                result = actions.shutdown(actor, instance)
            case "restart":
                result = actions.restart(actor, instance)
            case _ if options["show"]:
                result = actions.shutdown_preparation(instance)
            case _ if options["off"]:
                result = actions.cancel_shutdown(actor, instance)
            case _:
                result = actions.prepare_shutdown(actor, instance)
        self._report(result)
        if options["action"] in ("read-only", "shutdown") and (verdict := judge(_facts())).pushes is not Coverage.ALL:
            for line in verdict.lines:
                self.stdout.write(self.style.WARNING(line))

    def _report(self, result: ActionResult) -> None:
        if not result.is_good:
            raise CommandError(result.message)
        self.stdout.write(result.message)

    def _all_ready(self) -> None:
        """Print the same lines as ``/ready``, and exit with 1 if the server is not ready."""
        verdict = judge(_facts())
        for line in verdict.lines:
            self.stdout.write(line)
        if not verdict.is_ready:
            sys.exit(1)

    def _ready(self, store: RedisRingStore, instance: str) -> None:
        """Exit with 1 if the instance is not ready. ``exec`` probes only use the exit code."""
        why = why_not_ready(_last_status(store.client, instance))
        if why:
            self.stdout.write(f"{instance} is not ready: {why}")
            sys.exit(1)
        entry, _ = store.entry(instance)
        read_only = " It is read-only: it accepts no pushes." if entry is not None and entry.read_only else ""
        self.stdout.write(f"{instance} is ready.{read_only}")

    def _can_stop(self, store: RedisRingStore, instance: str) -> None:
        risk = stop_risks(_facts()).get(instance) if store.has(instance) else None
        if risk is None:
            raise CommandError(f"There is no instance {instance} in the ring.")
        if risk:
            self.stdout.write(f"Do not take {instance} down now. {risk}")
            sys.exit(1)
        self.stdout.write(f"{instance} can be taken down: pushes and queries continue, and no data is lost.")

    def _status(self, store: RedisRingStore, config: RingConfig, as_json: bool) -> None:
        loaded = store.load()
        snapshot = Snapshot(loaded.view.ring, config.rules)
        status = ring_status(
            snapshot,
            loaded.view.ring_ms,
            config.name,
            loaded.view.revision,
            silence_ms=config.silence_ms,
            roster=loaded.roster,
        )
        not_ready = {
            instance.id: why_not_ready(_last_status(store.client, instance.id)) for instance in status.instances
        }
        facts = _facts()
        verdict, risks = judge(facts), stop_risks(facts)
        if as_json:
            health = {"problems": verdict.problems, "verdict": verdict.as_json()}
            document: dict[str, Any] = {
                **status.as_json(),
                **health,
                "damaged": loaded.damaged,
                "why_not_ready": not_ready,
            }
            for member in document["instances"]:
                member["stop_risk"] = risks.get(member["id"])
            self.stdout.write(json.dumps(document, indent=2))
            return
        for line in _table(status, conditions(facts)):
            self.stdout.write(line)
        if risks:
            safe = ", ".join(name for name, risk in risks.items() if not risk)
            self.stdout.write(f"Can be taken down now, one at a time: {safe or 'none'}")
        for instance_id, why in not_ready.items():
            if why:
                self.stdout.write(self.style.WARNING(f"{instance_id} is not ready: {why}"))
        for instance_id in loaded.damaged:
            self.stdout.write(self.style.ERROR(f"The entry of {instance_id} cannot be read and is skipped."))
        for problem in verdict.problems:
            self.stdout.write(self.style.ERROR(problem))
        for notice in status.notices:
            self.stdout.write(self.style.WARNING(notice))

    def _history(self, store: RedisRingStore, as_json: bool, limit: int) -> None:
        entries = store.history(max(1, min(limit, HISTORY_ENTRIES)))
        if as_json:
            self.stdout.write(json.dumps([asdict(entry) for entry in entries], indent=2))
            return
        for entry in entries:
            change = f"{entry.before or 'absent'} -> {entry.after or 'absent'}"
            self.stdout.write(f"{_time(entry.at_ms / 1000)}  {entry.instance_id}  {change}  {entry.reason}")


def _facts() -> HealthFacts:
    """Run the health check once. Its modules are imported lazily, so that the probe starts quickly."""
    from ingest.application.health_check import collect_once

    return collect_once()


def _last_status(client: redis.Redis, instance: str) -> Mapping[str, Any]:
    """Return an ingester's last published status. The result is empty if that status is more than a minute old."""
    raw: Any = client.get(ingester_status_key(instance))
    return parse_status(raw)


def _table(status: RingStatus, conditions_by_id: Mapping[str, Condition]) -> list[str]:
    """Format the ring as a summary line and a table of instances."""
    healthy = sum(
        instance.healthy and conditions_by_id.get(instance.id) is not Condition.STALLED for instance in status.instances
    )
    headline = (
        f"Ring {status.name}: {healthy} of {status.member_count} instances healthy, "
        f"replication {status.replication_factor}, revision {status.revision}"
    )
    header = ("INSTANCE", "ZONE", "STATE", "HEARTBEAT", "TOKENS", "OWNS", "REGISTERED", "READ-ONLY", "ADDRESS")
    rows = [header, *(_cells(instance) for instance in status.instances)]
    rows += [(instance.id, instance.zone or "-", ABSENT, *["-"] * (len(header) - 3)) for instance in status.absent]
    widths = [max(len(row[column]) for row in rows) for column in range(len(header))]
    lines = ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows]
    return [headline, *lines]


def _cells(instance: InstanceStatus) -> tuple[str, ...]:
    return (
        instance.id,
        instance.zone or "-",
        instance.shown_state,
        f"{instance.heartbeat_age_seconds:.1f} s ago",
        str(instance.tokens),
        f"{instance.ownership * 100:.1f} %",
        _time(instance.registered_at) if instance.registered_at is not None else "unknown",
        "yes" if instance.read_only else "no",
        instance.addr,
    )


def _time(seconds: float) -> str:
    return datetime.fromtimestamp(seconds, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
