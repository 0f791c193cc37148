"""Reads the log of a running Alertmanager, copies its warnings to this server's log, and tracks failed
notifications.
"""

import threading
from functools import partial
from typing import IO, Final

import structlog

from ingest.alerting.alertmanager.deliveries import DeliveryFailure, DeliveryTracker, parse_log_line, without_secrets
from ingest.clock import unix_ms

log = structlog.get_logger(__name__)

#: Longer lines are read in chunks, and only the first chunk is used.
_MAX_LINE_BYTES: Final = 1 << 20


class AlertmanagerLog:
    """Reads Alertmanager's output in a background thread until the pipe is closed.

    The output must be read continuously, because a full pipe would block Alertmanager.
    """

    def __init__(self, tenant: str, pipe: IO[bytes]) -> None:
        self._tenant = tenant
        self._lock = threading.Lock()
        self._tracker = DeliveryTracker()
        threading.Thread(target=self._read, args=(pipe,), name="alertmanager-log", daemon=True).start()

    def failures(self) -> tuple[DeliveryFailure, ...]:
        """Return the integrations whose last notification failed."""
        with self._lock:
            return self._tracker.failures(unix_ms())

    def reset(self) -> None:
        """Clear all failures. Called for a new configuration, which may have different integrations."""
        with self._lock:
            self._tracker = DeliveryTracker()

    def _read(self, pipe: IO[bytes]) -> None:
        starts_line = True
        with pipe:
            for part in iter(partial(pipe.readline, _MAX_LINE_BYTES), b""):
                if starts_line:
                    self._handle(part)
                starts_line = part.endswith(b"\n")

    def _handle(self, line: bytes) -> None:
        entry = parse_log_line(line)
        with self._lock:
            self._tracker.observe(entry, unix_ms())
        if entry.is_problem:
            fields = {"message": entry.msg, "problem": entry.err, "receiver": entry.receiver}
            shown = {name: without_secrets(text) for name, text in fields.items() if text}
            log.warning("alertmanager_warning", tenant=self._tenant, **shown)
