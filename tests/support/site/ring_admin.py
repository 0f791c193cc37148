"""In-memory ports for ring administration: ring entries, scripted ingesters and an audit log."""

from __future__ import annotations

from dataclasses import dataclass, field, replace

from ingest.operations.actions import RingActions
from ingest.operations.ports import RingEntry
from ingest.operations.types import (
    ActionOutcome,
    ActionResult,
    Actor,
    IngesterCommand,
    QueueAction,
    RingAction,
    ServiceUnreachableError,
    Timeouts,
)

ALIVE = RingEntry(is_alive=True, read_only=False, read_only_updated_ms=0)
UNRESPONSIVE = replace(ALIVE, is_alive=False)
AS_YOU_WISH = ActionResult(ActionOutcome.DONE, "As you wish.", {"state": "set", "unregister": True})
#: The extra details that ingesters report with an outcome, and the commands for which they do.
_COMMANDS = {
    "state": {IngesterCommand.GET_PREPARED, IngesterCommand.PREPARE_SHUTDOWN, IngesterCommand.CANCEL_SHUTDOWN},
    "unregister": {
        IngesterCommand.GET_UNREGISTER, IngesterCommand.UNREGISTER, IngesterCommand.KEEP_REGISTERED,
        IngesterCommand.UNREGISTER_AS_CONFIGURED,
    },
}  # fmt: skip


@dataclass
class MemoryRing:
    """Entries by id. The clock is fixed at ``now_ms``."""

    entries: dict[str, RingEntry]
    now_ms: int = 5000
    changes: list[str] = field(default_factory=list)
    is_down: bool = False
    losses: dict[str, str] = field(default_factory=dict)

    def loss_by_forgetting(self, instance: str) -> str:
        return self.losses.get(instance, "")

    def find(self, instance: str) -> RingEntry | None:
        if self.is_down:
            raise ServiceUnreachableError("Redis is away")
        return self.entries.get(instance)

    def is_registered(self, instance: str) -> bool:
        return self.find(instance) is not None

    def set_read_only(self, instance: str, read_only: bool, reason: str) -> bool:
        found = self.find(instance)
        if found is None:
            return False
        self.entries[instance] = replace(found, read_only=read_only, read_only_updated_ms=self.now_ms)
        self.changes.append(f"{instance}: {reason}")
        return True

    def remove(self, instance: str, reason: str) -> bool:
        if self.find(instance) is None:
            return False
        del self.entries[instance]
        self.changes.append(f"{instance}: {reason}")
        return True


@dataclass
class ScriptedIngesters:
    """Record every command and respond with ``answer``."""

    answer: ActionResult = field(default=AS_YOU_WISH)
    heard: set[str] = field(default_factory=set)
    commands: list[tuple[str, IngesterCommand, float]] = field(default_factory=list)

    def has_recent_status(self, instance: str) -> bool:
        return instance in self.heard

    def send_command(self, instance: str, command: IngesterCommand, timeout_seconds: float) -> ActionResult:
        self.commands.append((instance, command, timeout_seconds))
        details = {name: value for name, value in self.answer.details.items() if command in _COMMANDS[name]}
        return replace(self.answer, details=details)


@dataclass
class RecordedQueues:
    """Report the queue operations without performing them."""

    settled: list[tuple[str, QueueAction]] = field(default_factory=list)

    def settle(self, instance: str, fate: QueueAction) -> str:
        self.settled.append((instance, fate))
        return f"Its queue: {fate}."


@dataclass
class MemoryAudit:
    """An in-memory audit log of (actor, action, instance, outcome, detail) tuples."""

    lines: list[tuple[str, RingAction, str, str, str]] = field(default_factory=list)
    is_down: bool = False

    def begin(self, actor: Actor, action: RingAction, instance: str) -> int:
        if self.is_down:
            raise ServiceUnreachableError("the audit log cannot be written")
        self.lines.append((actor.name, action, instance, "begun", ""))
        return len(self.lines) - 1

    def end(self, number: int, outcome: ActionOutcome, detail: str) -> None:
        self.lines[number] = (*self.lines[number][:3], outcome.value, detail)


@dataclass
class RingAdminSetup:
    """The ring actions and their fake dependencies."""

    ring: MemoryRing
    ingesters: ScriptedIngesters = field(default_factory=ScriptedIngesters)
    queues: RecordedQueues = field(default_factory=RecordedQueues)
    audit: MemoryAudit = field(default_factory=MemoryAudit)

    @property
    def actions(self) -> RingActions:
        return RingActions(self.ring, self.ingesters, self.queues, self.audit, Timeouts(1.0, 60.0))


def office(**entries: RingEntry) -> RingAdminSetup:
    """Return a setup with these ring entries. By default ``a`` is alive."""
    return RingAdminSetup(MemoryRing({"a": ALIVE, **entries}))
