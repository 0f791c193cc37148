"""Links an SQL query to the coroutines that await it."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TypeAlias

#: What ``count_query`` counts: an SQL query, with its statement if that is sent.
Operation: TypeAlias = str | None

#: The result of ``ProcessProfiler.call_site`` in the coroutine that awaits the current function, if that function runs
#: in another thread.
awaiting: ContextVar[object] = ContextVar("phlare_awaiting", default=None)
