"""Names the reason for an exception, from a closed vocabulary.

A reason is a constant of this module or of the standard library, or a code of a protocol. It is never a part of a
message. Attributes are read only from classes of the libraries named here, so none of the program's code runs.
"""

from __future__ import annotations

import errno
import re
import sys
from collections.abc import Callable
from typing import Any

from phlareweb.agent.errors import is_at_raise

POSTGRESQL_PORT = 5432

_MAX_CHAIN = 10
_RESOLVER_ERRORS = ("EAI_AGAIN", "EAI_FAIL", "EAI_NODATA", "EAI_NONAME")
#: OpenSSL's most common verification errors, without ``X509_V_ERR_``. Others are sent as numbers.
_VERIFICATION_ERRORS = {
    9: "CERT_NOT_YET_VALID",
    10: "CERT_HAS_EXPIRED",
    18: "DEPTH_ZERO_SELF_SIGNED_CERT",
    19: "SELF_SIGNED_CERT_IN_CHAIN",
    20: "UNABLE_TO_GET_ISSUER_CERT_LOCALLY",
    23: "CERT_REVOKED",
    62: "HOSTNAME_MISMATCH",
    64: "IP_ADDRESS_MISMATCH",
}
#: For a connection that fails, libpq has only a message. In other languages than English, there is no reason.
_LIBPQ_PHRASES = {
    "Connection refused": "ECONNREFUSED",
    "Connection timed out": "ETIMEDOUT",
    "timeout expired": "ETIMEDOUT",
    "No route to host": "EHOSTUNREACH",
    "No such file or directory": "ENOENT",
    "Too many open files": "EMFILE",
    "closed the connection unexpectedly": "ECONNRESET",
    "could not translate host name": "EAI_NONAME",
    "failed to resolve host": "EAI_NONAME",
    "password authentication failed": "SQLSTATE 28P01",
    "too many clients": "SQLSTATE 53300",
    "too many connections": "SQLSTATE 53300",
    "remaining connection slots": "SQLSTATE 53300",
    "the database system is": "SQLSTATE 57P03",
}
#: For errors without a number. A subclass of these in the standard library counts too.
_BUILT_IN_REASONS = {MemoryError: "ENOMEM", TimeoutError: "ETIMEDOUT", ConnectionResetError: "ECONNRESET"}
_REDIS_CLASSES = {
    "AuthenticationError": "Redis NOAUTH",
    "BusyLoadingError": "Redis LOADING",
    "ClusterDownError": "Redis CLUSTERDOWN",
    "MasterNotFoundError": "Redis NOMASTER",
    "NoPermissionError": "Redis NOPERM",
    "OutOfMemoryError": "Redis OOM",
    "ReadOnlyError": "Redis READONLY",
}
_REDIS_PREFIXES = ("BUSY", "MISCONF", "NOREPLICAS")


def reason_of(error: BaseException | None) -> str:
    """Return the reason of the innermost exception that ``error`` stands for, or "" if none of them has one."""
    reason = ""
    for _ in range(_MAX_CHAIN):
        if error is None:
            break
        reader = _READERS.get(str(type(error).__module__).partition(".")[0])
        reason = (reader and reader(error)) or reason
        error = _origin(error)
    return reason


def libpq_reason_at(error: BaseException, host: str, port: int) -> str:
    """Return why one of several servers could not be connected to, or "" if the error does not say so.

    The message has a line for each server that was tried. Only that of a failed lookup lacks the port.
    """
    ports = f"{port}|None|'" if port == POSTGRESQL_PORT else port  # psycopg does not write the default
    mention = rf"""["']{re.escape(host)}["'](?:.*\bport:? '?(?:{ports})[', ]|(?!.*\bport\b))"""
    lines = [line for line in _libpq_message(error).splitlines() if re.search(mention, line)]
    return next(filter(None, map(_of_libpq_message, lines)), "")


def _field(error: BaseException, name: str) -> Any:
    """Read an attribute of ``BaseException``, which a subclass may have replaced with a property."""
    return vars(BaseException)[name].__get__(error)


def _origin(error: BaseException) -> BaseException | None:
    """Return the exception that ``error`` translates. One that was merely being handled did not cause it."""
    members = error.exceptions if type(error) is ExceptionGroup else ()
    for candidate in (_field(error, "__cause__"), *members[:1], *_field(error, "args")[:2]):
        if issubclass(type(candidate), BaseException):
            return candidate
    context, raised = _field(error, "__context__"), _field(error, "__traceback__")
    if context is None or raised is None or (caught := _field(context, "__traceback__")) is None:
        return None
    while raised.tb_next is not None:
        raised = raised.tb_next
    return context if caught.tb_frame is raised.tb_frame and is_at_raise(raised) else None


def _message(error: BaseException) -> str:
    return error.args[0] if error.args and type(error.args[0]) is str else ""


def _code(prefix: str, number: object, allowed: range) -> str:
    return f"{prefix} {int(number)}" if isinstance(number, int) and int(number) in allowed else ""


def _of_system(error: Any) -> str:
    if isinstance(error, OSError) and type(error.errno) is int:
        return errno.errorcode.get(error.errno, "")
    return next((reason for kind, reason in _BUILT_IN_REASONS.items() if isinstance(error, kind)), "")


def _of_resolver(error: Any) -> str:
    number, module = getattr(error, "errno", None), sys.modules.get("_socket")
    return next((name for name in _RESOLVER_ERRORS if getattr(module, name, 0) == number), "")


def _of_tls(error: Any) -> str:
    code = getattr(error, "verify_code", 0)
    return f"TLS {_VERIFICATION_ERRORS[code]}" if code in _VERIFICATION_ERRORS else _code("TLS", code, range(1, 200))


def _of_http(error: Any) -> str:
    fields = vars(error)
    status = fields.get("status") or fields.get("code") or getattr(fields.get("response"), "status_code", None)
    return _code("HTTP", status, range(400, 600))


def _of_postgresql(error: Any) -> str:
    if type(state := getattr(error, "sqlstate", None) or getattr(error, "pgcode", None)) is str:
        return f"SQLSTATE {state}" if re.fullmatch("[0-9A-Z]{5}", state) else ""
    return _of_libpq_message(_libpq_message(error))


def _libpq_message(error: BaseException) -> str:
    return _message(error) if type(error).__name__ in ("OperationalError", "ConnectionTimeout") else ""


def _of_libpq_message(message: str) -> str:
    return next((reason for phrase, reason in _LIBPQ_PHRASES.items() if phrase in message), "")


def _of_mysql(error: Any) -> str:
    return _code("MySQL", error.args[0] if error.args else None, range(1000, 5000))


def _of_sqlite(error: Any) -> str:
    name = getattr(error, "sqlite_errorname", "")
    return name if type(name) is str and name in vars(sys.modules["sqlite3"]) else ""


def _of_redis(error: Any) -> str:
    prefix = _message(error).partition(" ")[0]
    return f"Redis {prefix}" if prefix in _REDIS_PREFIXES else _REDIS_CLASSES.get(type(error).__name__, "")


#: By the top-level package of the exception's class.
_READERS: dict[str, Callable[[Any], str]] = {
    **dict.fromkeys(("builtins", "http", "numpy"), _of_system),
    **dict.fromkeys(("httpx", "httpx2", "requests", "urllib"), _of_http),
    **dict.fromkeys(("asyncpg", "psycopg", "psycopg2"), _of_postgresql),
    **dict.fromkeys(("MySQLdb", "mysql", "pymysql"), _of_mysql),
    "aiohttp": lambda error: "ETIMEDOUT" if isinstance(error, TimeoutError) else _of_http(error),
    "redis": _of_redis,
    "socket": _of_resolver,
    "sqlite3": _of_sqlite,
    "ssl": _of_tls,
}
