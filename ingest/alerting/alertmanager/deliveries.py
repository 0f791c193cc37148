"""Finds the failed notifications of one Alertmanager by parsing its log.

Alertmanager's API does not report failures, and its metrics name neither the receiver nor the cause. Successful
notifications are logged only at the level ``debug``.

This module therefore depends on three log messages, which a test checks against the real program.
"""

import re
from collections.abc import Iterator
from typing import Final

import msgspec

#: Maximum number of failures that are tracked per Alertmanager. The oldest failures are evicted first.
MAX_FAILURES: Final = 20
#: A failure is dropped if no delivery is attempted for this long, for example because its alert has been resolved.
EXPIRY_MS: Final = 86_400_000
_MAX_NAME_CHARS: Final = 200
_MAX_CAUSE_CHARS: Final = 500
#: One of the errors that a final failure joins with "; ".
_CANCELED: Final = re.compile(r"(.*?/\w+\[\d+\]): notify retry canceled[^:]*: (.*)", re.DOTALL)
#: User, path and query of a receiver's URL are secrets.
_URL: Final = re.compile(r"""(https?://)(?:[^\s/?#"]*@)?([^\s/?#"]*)[^\s"]*""", re.IGNORECASE)


class LogEntry(msgspec.Struct, frozen=True):
    """The fields of a line of ``--log.format=json`` that are used here."""

    level: str = "error"
    msg: str = ""
    err: str = ""
    receiver: str = ""
    integration: str = ""

    @property
    def is_problem(self) -> bool:
        """Whether the level is a warning or worse."""
        return self.level.lower() not in ("debug", "info")


class DeliveryFailure(msgspec.Struct, frozen=True):
    """An integration whose last notification failed. Times are Unix milliseconds."""

    integration: str  #: with its receiver, such as ``chat/slack[0]``
    cause: str  #: without the secret parts of URLs
    since_ms: int
    last_ms: int


def parse_log_line(line: bytes) -> LogEntry:
    """Parse a log line. A line that is not a JSON log entry, such as a panic, becomes an entry with the level
    ``error``.
    """
    try:
        return msgspec.json.decode(line, type=LogEntry)
    except ValueError:
        return LogEntry(msg=line.decode(errors="replace").strip())


def without_secrets(text: str) -> str:
    """Shorten a message to one line of bounded length, and reduce each URL in the message to its scheme,
    host and port.
    """
    return " ".join(_URL.sub(r"\1\2", text).split())[:_MAX_CAUSE_CHARS]


class DeliveryTracker:
    """Tracks which integrations of one Alertmanager are currently failing. Not thread-safe."""

    def __init__(self) -> None:
        self._failures: dict[str, DeliveryFailure] = {}

    def observe(self, entry: LogEntry, now_ms: int) -> None:
        """Update the failures with a log entry."""
        if entry.msg == "Notify success":
            self._failures.pop(f"{entry.receiver}/{entry.integration}"[-_MAX_NAME_CHARS:], None)
        for integration, cause in _failures_in(entry):
            name = integration[-_MAX_NAME_CHARS:]
            earlier = self._failures.pop(name, None)
            since_ms = now_ms if earlier is None else earlier.since_ms
            self._failures[name] = DeliveryFailure(name, without_secrets(cause), since_ms, now_ms)
            if len(self._failures) > MAX_FAILURES:
                del self._failures[next(iter(self._failures))]

    def failures(self, now_ms: int) -> tuple[DeliveryFailure, ...]:
        """Return the failures that have not expired, by name."""
        self._failures = {
            name: failure for name, failure in self._failures.items() if now_ms - failure.last_ms < EXPIRY_MS
        }
        return tuple(failure for _, failure in sorted(self._failures.items()))


def _failures_in(entry: LogEntry) -> Iterator[tuple[str, str]]:
    """Yield the integration and the cause of each failure in a log entry.

    Notifications cancelled by a reload or a shutdown are not failures: Alertmanager logs them at the level ``debug``.
    """
    if not entry.is_problem:
        return
    if entry.msg.startswith("Notify attempt failed"):
        yield f"{entry.receiver}/{entry.integration}", entry.err
    elif entry.msg == "Notify for alerts failed":
        yield from ((found[1], found[2]) for found in map(_CANCELED.fullmatch, entry.err.split("; ")) if found)
