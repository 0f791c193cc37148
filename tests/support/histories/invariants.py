"""Judges the texts of messages by the clients' ledger. It knows nothing of findings, symptoms or thresholds."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from statistics import fmean

from tests.support.histories.player import ChatMessage
from tests.support.histories.world import ClientCall, Event, History, Ledger

MINUTE = 60
#: How long a route may be severely broken before a message must say so.
GRACE = 7 * MINUTE
_NUMBER = r"([\d.]+) (%|ms|s)"
_FIGURES = re.compile(rf"GET (/\w+) {_NUMBER} → {_NUMBER}")
_UNITS = {"%": 0.01, "ms": 0.001, "s": 1.0}
_BROKEN = r"(?:is|are) (?:failing|down)|keeps? crashing"


@dataclass(frozen=True)
class Judge:
    history: History
    ledger: Ledger
    messages: Sequence[ChatMessage]

    def violations(self) -> list[str]:
        invariants = (
            self.severe_is_said,
            self.broken_is_named,
            self.resolved_is_observed,
            self.worst_leads,
            self.one_incident_per_cause,
        )
        return [f"{invariant.__name__}: {text}" for invariant in invariants for text in invariant()]

    def severe_is_said(self) -> Iterator[str]:
        """While a service is severely broken, the latest message about it, or about the one that it calls, says so."""
        pause = self.history.server_pause
        for service in (service for service in self.history.services if not service.is_staging):
            for route in service.routes:
                names = service.name, *(route.callee or ())[:1]
                for at in range(GRACE, self.history.seconds, MINUTE):
                    harm = self._harm(service.name, route.path, at - GRACE, at)
                    is_watched = not (pause and pause.start <= at < pause.stop + 4 * MINUTE)
                    if harm and is_watched and not any(self._says(name, harm, at) for name in names):
                        yield f"{service.name} {route.path} is {harm} in minute {at // MINUTE}"
                        break

    def broken_is_named(self) -> Iterator[str]:
        """A service whose calls have mostly failed for a while is named in a critical message, also as a victim."""
        pause = self.history.server_pause
        critical = [one for one in self.messages if (one.status, one.labels["severity"]) == ("firing", "critical")]
        for service, path in self.ledger:
            named_at = min((one.at for one in critical if service in one.text), default=self.history.seconds)
            ends = range(GRACE, named_at - len(pause), MINUTE)
            if any(self._harm(service, path, at - GRACE, at) == "failing" for at in ends):
                yield f"no message names {service} in time"

    def resolved_is_observed(self) -> Iterator[str]:
        """The last calls before "Resolved" succeeded. An incident whose calls succeed again ends in no other way."""
        for message in (message for message in self.messages if message.status == "resolved"):
            service, figures = message.labels["service_name"], _FIGURES.search(_lead(message))
            paths = [figures[1]] if figures else [path for name, path in self.ledger if name == service]
            last = [call for path in paths for call in self._calls(service, path, 0, message.at)[-10:]]
            has_recovered = fmean(call.has_failed or call.seconds > 1 for call in last) < 0.5
            if has_recovered != message.text.startswith("Resolved"):
                yield message.text

    def worst_leads(self) -> Iterator[str]:
        """A message leads with what hurts most, with true figures. The closing message describes the worst phase."""
        for message in self.messages:
            if not (figures := _FIGURES.search(_lead(message))):
                continue
            service, path, is_rate = message.labels["service_name"], figures[1], figures[5] == "%"
            is_closing, stated = message.status == "resolved", float(figures[4]) * _UNITS[figures[5]]
            ends = range(self._opening(message).at, message.at, MINUTE) if is_closing else [message.at]
            windows = [(end - 4 * MINUTE, end) for end in ends]
            if not is_rate and any(self._harm(service, path, *window) == "failing" for window in windows):
                yield f"most calls failed: {message.text}"
            if not is_closing:  # the true value may have just changed
                windows += [
                    (message.at - first * MINUTE, message.at - last * MINUTE) for first, last in ((1, 0), (8, 2))
                ]
            samples = filter(None, (self._calls(service, path, *window) for window in windows))
            means = [fmean(call.has_failed if is_rate else call.seconds for call in calls) for calls in samples]
            low, high = (max if is_closing else min)(means), max(means)
            usual = fmean(call.has_failed if is_rate else call.seconds for call in self.ledger[service, path][:200])
            before, slack = float(figures[2]) * _UNITS[figures[3]], 0.03 * is_rate
            if not (0.8 * low - slack <= stated <= 1.2 * high + slack and abs(before - usual) <= 0.2 * usual + slack):
                yield f"the clients saw {usual:.3f} and then {low:.3f} to {high:.3f}: {message.text}"

    def one_incident_per_cause(self) -> Iterator[str]:
        """One cause gives one incident, which names it, and a harmless event gives none."""
        by_fault = defaultdict(list)
        for message in self.messages:
            by_fault[self._fault_of(self._opening(message))].append(message)
        yield from (f"no fault explains: {message.text}" for message in by_fault[None])
        for fault in (event for event in self.history.events if event.is_fault):
            own = by_fault[fault]
            if len({message.labels["phlare_incident"] for message in own}) > 1 or len(own) > 3:
                yield f"{fault.name} caused {len(own)} messages"
            texts = " ".join(message.text for message in own if message.status == "firing")
            yield from (f"no message about {fault.name} has {clue!r}" for clue in fault.clues if clue not in texts)

    def _calls(self, service: str, path: str, start: int, end: int) -> list[ClientCall]:
        return [call for call in self.ledger.get((service, path), ()) if start <= call.at < end]

    def _harm(self, service: str, path: str, start: int, end: int) -> str:
        """Return how most calls suffered in each minute of a period, or an empty string."""
        calls = self._calls(service, path, start, end)
        minutes = [[call for call in calls if at <= call.at < at + MINUTE] for at in range(start, end, MINUTE)]
        for harm, suffers in (("failing", lambda call: call.has_failed), ("slow", lambda call: call.seconds > 2)):
            if all(minute and fmean(map(suffers, minute)) > 0.6 for minute in minutes):
                return harm
        return ""

    def _says(self, service: str, harm: str, at: int) -> bool:
        about = [
            message for message in self.messages if message.at <= at and re.search(rf"\b{service}\b", message.text)
        ]
        if not about:
            return False
        own, _, elsewhere = about[-1].text.partition("In another incident")
        is_critical = (about[-1].status, about[-1].labels["severity"]) == ("firing", "critical")
        if harm == "slow":
            return is_critical or service in elsewhere
        return bool(re.search(rf"(?:{service}(?::80)?|services) (?:{_BROKEN})", own * is_critical + elsewhere))

    def _opening(self, message: ChatMessage) -> ChatMessage:
        return next(
            first for first in self.messages if first.labels["phlare_incident"] == message.labels["phlare_incident"]
        )

    def _fault_of(self, opening: ChatMessage) -> Event | None:
        # A server that refuses connections is blamed, but the label and the figures are those of its caller.
        server, is_blamed, _ = opening.text.partition(" refuses connections")
        culprit = server if is_blamed else opening.labels["service_name"]
        for event in self.history.events:
            is_there = culprit in event.services and event.route in _lead(opening)
            if event.is_fault and is_there and event.start < opening.at < event.end + GRACE:
                return event
        return None


def _lead(message: ChatMessage) -> str:
    return message.text.partition(". ")[0]
