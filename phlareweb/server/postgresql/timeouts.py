"""The SQL that sets PostgreSQL's timeouts for one transaction or statement.

PgBouncer rejects these timeouts as connection parameters, and would pass a session's settings on to other clients. So
they are set with SET LOCAL, at the start of each transaction and before each statement outside one.
"""

from collections.abc import Callable, Mapping
from typing import Any

from phlareweb.server.config.service_urls import PROBE_SECONDS, SILENCE_SECONDS

#: The longest pause between two statements of a transaction. TCP keepalive detects a vanished client sooner, but not
#: one that is frozen or behind a proxy.
IDLE_TRANSACTION_SECONDS = 60


def transaction_timeouts(statement_timeouts: Mapping[str, float]) -> str:
    """Return the SQL for the start of a transaction. ``statement_timeouts`` maps further settings to seconds."""
    timeouts = {
        "tcp_keepalives_idle": PROBE_SECONDS,
        "tcp_keepalives_interval": PROBE_SECONDS,
        "tcp_user_timeout": SILENCE_SECONDS,
        "idle_in_transaction_session_timeout": IDLE_TRANSACTION_SECONDS,
    }
    return _set_local({**timeouts, **statement_timeouts})


class StatementTimeouts:
    """A Django execute wrapper that sets timeouts for each statement outside a transaction.

    PostgreSQL runs the statements of one message in one implicit transaction, so this costs no round trip.
    """

    def __init__(self, timeouts: Mapping[str, float]) -> None:
        self._prefix = _set_local(timeouts)
        self._prefix_statements = len(timeouts)

    def __call__(self, execute: Callable[..., Any], sql: Any, params: Any, many: bool, context: dict[str, Any]) -> Any:
        if many or not isinstance(sql, str) or not context["connection"].autocommit:
            return execute(sql, params, many, context)
        result = execute(f"{self._prefix}; {sql}", params, many, context)
        for _ in range(self._prefix_statements):
            context["cursor"].nextset()
        return result


def _set_local(timeouts: Mapping[str, float]) -> str:
    return "; ".join(f"SET LOCAL {name} = '{round(1000 * seconds)}ms'" for name, seconds in timeouts.items())
