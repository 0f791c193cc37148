"""Parses the frames of the profiles of outcomes, and says what each status means."""

import re
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Final, NamedTuple

from ingest.scheduling.bounded_cache import bounded_cache

#: Errors that are about the data of one statement, such as a duplicate key or a deadlock. The server works.
_DATA_ERROR: Final = re.compile(r"SQLSTATE (22|23|40|P0|55P03)|MySQL (1048|1062|1213|1406|1451|1452|1644|3572)$")
_REJECTION: Final = re.compile(
    r"HTTP 4|gRPC (?!UNKNOWN|DEADLINE_EXCEEDED|UNIMPLEMENTED|INTERNAL|UNAVAILABLE|DATA_LOSS)"
)
_LATE: Final = "then "
#: Any client can push any frame. A status of this form is safe in the words of a message.
_STATUS: Final = re.compile(r"(?a)([A-Za-z]{3,8} )?[A-Z0-9][A-Z0-9_]{0,39}|ok|cancelled")
UNKNOWN_ERROR: Final = "error"
#: Never uploaded, because an attempt that hangs has no outcome.
NO_RESPONSE: Final = "no response"

#: What a server does whose callers get a status. Each completes the sentence "db-1:5432 ...".
_PREDICATES: Final = {
    "ECONNREFUSED": "refuses connections",
    "ECONNRESET": "drops connections",
    "EPIPE": "drops connections",
    "ETIMEDOUT": "does not respond in time",
    "cancelled": "does not respond in time",
    "gRPC DEADLINE_EXCEEDED": "does not respond in time",
    "EHOSTUNREACH": "is unreachable",
    "ENETUNREACH": "is unreachable",
    "gRPC UNAVAILABLE": "is unavailable",
    "EAI_AGAIN": "cannot be resolved",
    "EAI_FAIL": "cannot be resolved",
    "EAI_NODATA": "cannot be resolved",
    "EAI_NONAME": "cannot be resolved",
    "TLS CERT_HAS_EXPIRED": "has an expired certificate",
    "Redis NOMASTER": "has no master",
    UNKNOWN_ERROR: "returns errors",
    NO_RESPONSE: "does not respond",
}
_PAST: Final = {
    "refuses": "refused",
    "drops": "dropped",
    "does": "did",
    "is": "was",
    "cannot": "could not",
    "has": "had",
}
_MEANINGS: Final = {
    "EACCES": "permission denied",
    "EADDRNOTAVAIL": "no local address or port available",
    "EDQUOT": "disk quota exceeded",
    "EMFILE": "too many open files",
    "ENFILE": "too many open files",
    "ENOENT": "no such file",
    "ENOMEM": "out of memory",
    "ENOSPC": "no space left on device",
    "EROFS": "read-only file system",
    "HTTP 429": "too many requests",
    "MySQL 1040": "too many connections",
    "MySQL 1045": "access denied",
    "MySQL 1114": "table is full",
    "MySQL 1205": "lock wait timeout",
    "MySQL 1364": "a column has no value and no default",
    "Redis MISCONF": "cannot save to disk",
    "Redis OOM": "out of memory",
    "SQLSTATE 22003": "number out of range",
    "SQLSTATE 2200H": "sequence exhausted",
    "SQLSTATE 25006": "read-only",
    "SQLSTATE 28P01": "wrong password",
    "SQLSTATE 42501": "permission denied",
    "SQLSTATE 42703": "undefined column",
    "SQLSTATE 42P01": "undefined table",
    "SQLSTATE 53100": "disk full",
    "SQLSTATE 53300": "too many connections",
    "SQLSTATE 57014": "statement cancelled",
    "SQLSTATE 57P01": "shut down",
    "SQLSTATE 57P03": "starting or stopping",
}
#: The caller has run out of something. Other callers of the same server are not affected.
_OF_CALLER: Final = ("EMFILE", "ENFILE", "ENOMEM", "ENOBUFS", "EADDRNOTAVAIL")
#: A database has thousands of codes, and most are about one statement. Only these are about the server.
_SERVER_SQLSTATES: Final = ("08", "25006", "28", "3D", "53", "54000", "57P", "58", "XX")
_SERVER_MYSQL_CODES: Final = frozenset(
    (
        *(1021, 1030, 1037, 1041, 1114, 1135),  # no disk space, memory or thread
        *(1040, 1203, 1226, 1461),  # too many connections or prepared statements
        *(1044, 1045, 1049, 1129, 1130, 1698, 1820, 1862, 3118),  # access denied, or no such database
        *(1047, 1053, 1290, 1836),  # not ready, shutting down or read-only
        *(1042, 1043, 1152, 1158, 1159, 1160, 1161, 1184, 1927, 4031),  # it has aborted the connection
        *(2002, 2003, 2005, 2006, 2012, 2013, 2026, 2055),  # the client cannot connect, or has lost the connection
    )
)
#: One slow statement or endpoint causes these too. MySQL's clients report a read timeout as a lost connection.
_AMBIGUOUS: Final = ("cancelled", "ETIMEDOUT", "gRPC DEADLINE_EXCEEDED", "MySQL 2013", UNKNOWN_ERROR)
#: A caller shows that a server works if it should have had this many errors, and had this many times fewer.
_MIN_EXPECTED_ERRORS: Final = 8
_FEWER_ERRORS_FACTOR: Final = 10
#: The events of ``TASK_EVENTS`` with which a worker discards a task.
TASK_REVOKED: Final = "revoked"
TASK_UNKNOWN: Final = "unknown"
_DUE_EVENT: Final = re.compile(r"due in ([0-9]{1,4}) min")
_HELD_EVENT: Final = re.compile(r"held for ([0-9]{1,4}) min")


class StatusClass(StrEnum):
    """How a call or an attempt has ended."""

    SUCCEEDED = "succeeded"
    REDIRECTED = "redirected"  #: 3xx, except 304
    REJECTED = "rejected"  #: 4xx, and its counterparts in other protocols
    FAILED = "failed"


class CallOutcome(NamedTuple):
    """How a request, a task or a run has ended."""

    status: str  #: such as ``HTTP 403``; ``ok`` or ``failed`` if the call has none
    status_class: StatusClass
    reason: str = ""


class Server(NamedTuple):
    """The destination of a query or of an outgoing call."""

    system: str  #: ``http``, ``grpc``, ``redis``, ``postgresql``, ``mysql`` or ``amqp``
    address: str  #: ``host:port``, or a placeholder in brackets

    @property
    def has_address(self) -> bool:
        """False for a Unix socket, and for the destinations beyond the profiler's limit."""
        return not self.address.endswith("]")

    @property
    def destination(self) -> str:
        """The address if a profiled service may be behind it, or else an empty string."""
        return self.address if self.has_address and self.system in ("http", "grpc") else ""

    @property
    def title(self) -> str:
        """The name in a sentence."""
        return self.address if self.has_address else f"{self.system} {self.address}"


class Attempt(NamedTuple):
    """How a query, an outgoing call or an attempt to connect has ended."""

    server: Server
    status: str
    is_late: bool  #: it was first counted as a success, and failed while its response was read


@bounded_cache(1 << 20)
def class_of(status: str) -> StatusClass:
    """Classify the status of an attempt, or of a call that has not failed."""
    if status.startswith(("ok", "HTTP 1", "HTTP 2", "HTTP 304")):
        return StatusClass.SUCCEEDED
    if status.startswith("HTTP 3"):
        return StatusClass.REDIRECTED
    return StatusClass.REJECTED if _REJECTION.match(status) or _DATA_ERROR.match(status) else StatusClass.FAILED


@bounded_cache(1 << 20)
def parse_call_outcome(frame: str) -> CallOutcome:
    """Parse a frame of ``CALL_OUTCOMES``."""
    status, _, reason = frame.partition(": ")
    if status.endswith("failed"):
        return CallOutcome(
            status.removesuffix(" failed"), StatusClass.FAILED, reason if _STATUS.fullmatch(reason) else ""
        )
    # A 5xx is no failure if the client had left.
    kind = class_of(status)
    return CallOutcome(status, StatusClass.REJECTED if kind is StatusClass.FAILED else kind)


@bounded_cache(2 << 20)
def parse_attempt(frame: str) -> Attempt | None:
    """Parse a frame of ``DESTINATION_OUTCOMES``. Returns None for the placeholder beyond the profiler's limit."""
    server, _, status = frame.partition(": ")
    system, _, address = server.partition(" ")
    name = status.removeprefix(_LATE)
    return (
        Attempt(Server(system, address), name if _STATUS.fullmatch(name) else UNKNOWN_ERROR, status.startswith(_LATE))
        if status
        else None
    )


def parse_sent_task(frame: str) -> tuple[str, str]:
    """Return the queue and the task in a frame of ``TASKS_SENT``."""
    task, _, queue = frame.rpartition(" to ")
    return queue, task


def parse_task_event(frame: str) -> tuple[tuple[str, str], str]:
    """Return the queue with the task, and the event, in a frame of ``TASK_EVENTS``."""
    sent, _, event = frame.rpartition(": ")
    return parse_sent_task(sent), event


def delay_minutes(event: str) -> int | None:
    """Return after how many minutes a task becomes due, or None for another event."""
    match = _DUE_EVENT.fullmatch(event)
    return int(match[1]) if match else None


def held_minutes(event: str) -> int | None:
    """Like :func:`delay_minutes`, for a task that one of its workers sends again when it is due, as in Dramatiq."""
    match = _HELD_EVENT.fullmatch(event)
    return int(match[1]) if match else None


def blames_server(status: str) -> bool:
    """Return whether an attempt's status points to its server, rather than to the caller or its statement."""
    if class_of(status) is StatusClass.REJECTED:
        return status in ("HTTP 401", "HTTP 403", "HTTP 408", "HTTP 429", "gRPC RESOURCE_EXHAUSTED")
    protocol, _, code = status.partition(" ")
    if protocol == "SQLSTATE":
        return code.startswith(_SERVER_SQLSTATES)
    if protocol == "MySQL":
        return code.isdecimal() and int(code) in _SERVER_MYSQL_CODES
    return class_of(status) is StatusClass.FAILED and status not in _OF_CALLER


def is_ambiguous(status: str) -> bool:
    """Return whether a status points to its server only if other callers get it too."""
    return status in _AMBIGUOUS


def serves_other_callers(callers: Iterable[Mapping[str, float]], error_share: float) -> bool:
    """Return whether a server works for a route or task, while ``error_share`` of another's attempts fail.

    ``callers`` has the attempts of each one by status, in the same period.
    """
    for statuses in callers:
        errors = sum(count for status, count in statuses.items() if blames_server(status))
        attempts = sum(statuses.values())
        expected_errors = error_share * attempts
        if expected_errors >= _MIN_EXPECTED_ERRORS and _FEWER_ERRORS_FACTOR * errors < expected_errors:
            return True
    return False


def explain_reason(reason: str) -> str:
    """Return a reason with its meaning, as in ``ENOSPC (no space left on device)``."""
    return f"{reason} ({_MEANINGS[reason]})" if reason in _MEANINGS else reason


def server_predicates(status: str) -> tuple[str, str]:
    """Return a server's failure in the present and the past tense, such as ``refuses connections``."""
    is_response = status.startswith(("HTTP", "gRPC", "SQLSTATE", "MySQL 1", "Redis"))
    present = _PREDICATES.get(status) or f"{'responds' if is_response else 'fails'} with {explain_reason(status)}"
    verb, _, rest = present.partition(" ")
    return present, f"{_PAST.get(verb, verb[:-1] + 'ed')} {rest}"
