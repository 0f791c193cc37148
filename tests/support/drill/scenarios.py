"""The faults of the drill, and the messages that they must cause.

Three copies of one shop run as three tenants. All faults begin at the same time, so each tenant has unrelated incidents
that start together.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

PROGRAMS = Path(__file__).with_name("programs")
#: Seconds from the first request.
FAULT_SECONDS, REPAIR_SECONDS, END_SECONDS = 12 * 60, 21 * 60, 34 * 60


class Scenario(NamedTuple):
    name: str
    tenant: str
    service: str
    max_minutes: int  #: until the opening message
    affected: tuple[str, ...] = ()  #: the other services that suffer

    @property
    def lines(self) -> list[str]:
        """The lines that the program marks as the cause."""
        source = (PROGRAMS / f"{self.service}.py").read_text().splitlines()
        marked = (number for number, line in enumerate(source, 1) if line.endswith(f"# cause: {self.name}"))
        return [f"{self.service}.py:{number}" for number in marked]


SCENARIOS = (
    Scenario("dropped index", "north", "inventory", 10, ("gateway",)),
    Scenario("row lock", "north", "inventory", 5, ("gateway",)),
    Scenario("busy workers", "north", "orders", 5, ("gateway",)),
    Scenario("exhausted pool", "south", "orders", 5, ("gateway",)),
    Scenario("boot crash", "south", "inventory", 5, ("gateway", "orders")),
    Scenario("cascade", "west", "inventory", 10, ("gateway", "orders")),
    Scenario("backlog", "west", "mailer", 5),
)
TENANTS = tuple(dict.fromkeys(scenario.tenant for scenario in SCENARIOS))


class Message(NamedTuple):
    """What a tenant's webhook received."""

    seconds: float
    payload: dict[str, Any]


def violations(tenant: str, messages: Sequence[Message]) -> Iterator[str]:
    """Describe each way in which the messages differ from one timely opening and one closing message per fault.

    In between, one further message may name the victims that the opening message came too early for.
    """
    unexplained = list(messages)
    for scenario in (scenario for scenario in SCENARIOS if scenario.tenant == tenant):
        keys = {
            payload["commonLabels"]["phlare_incident"]
            for _, payload in messages
            if payload["status"] == "firing"
            and payload["text"].startswith(f"{scenario.service} ")
            and any(line in payload["text"] for line in scenario.lines)
        }
        own = [message for message in messages if message.payload["commonLabels"]["phlare_incident"] in keys]
        unexplained = [message for message in unexplained if message not in own]
        if own and any(victim not in own[0].payload["text"] for victim in scenario.affected):
            own = _without_first_escalation(own)
        if (statuses := [message.payload["status"] for message in own]) != ["firing", "resolved"]:
            yield f"{scenario.name}: the messages were {statuses}"
        elif not 0 < (delay := own[0].seconds - FAULT_SECONDS) <= 60 * scenario.max_minutes:
            yield f"{scenario.name}: the opening message came after {delay:.0f} s"
        elif own[1].seconds < REPAIR_SECONDS:
            yield f"{scenario.name}: the closing message came before the repair"
    yield from (f"unexpected message: {message.payload['text']}" for message in unexplained)


def _without_first_escalation(messages: Sequence[Message]) -> list[Message]:
    """Drop the alert with the number 1 while it fires, and the closing of the alert that it follows."""
    return [
        Message(seconds, payload)
        for seconds, payload in messages
        if (payload["status"], payload["commonLabels"].get("phlare_escalation")) != ("firing", "1")
        and not payload["text"].startswith("Closing the earlier alert")
    ]
