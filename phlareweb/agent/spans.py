"""Tracks the ids of the current OpenTelemetry span.

The ids are not part of ``ActiveLabels``, because the number of distinct ids is unbounded. They have their own context
variable, whose value the C extension copies into each sample. The server stores the ids with the sample and creates no
series for them.
"""

from __future__ import annotations

import sys
from contextvars import ContextVar
from typing import Any

from phlareweb.agent.delivery.profiles import SPAN_ID, TRACE_ID, LabelPairs
from phlareweb.agent.errors import is_own_error
from phlareweb.agent.wrapping import wrap

MODULE = "opentelemetry.context.contextvars_context"

NO_SPAN = bytes(24)
#: The 16 bytes of the trace id, followed by the 8 bytes of the span id.
current_span: ContextVar[bytes] = ContextVar("phlare_span", default=NO_SPAN)


def span_labels(span: bytes) -> LabelPairs:
    """Return the sample labels for a value of :data:`current_span`."""
    return () if span == NO_SPAN else ((TRACE_ID, span[:16].hex()), (SPAN_ID, span[16:].hex()))


def follow_spans(module: Any) -> None:
    """Update :data:`current_span` whenever OpenTelemetry's current context changes.

    An OpenTelemetry span processor would not be enough. A processor sees when a span starts and ends, but not in which
    thread or task the span is current.
    """
    runtime = module.ContextVarsRuntimeContext
    wrap(runtime, "attach", after=lambda _token, _self, context: current_span.set(_span_of(context)))
    wrap(runtime, "detach", after=lambda _result, self: current_span.set(_span_of(self.get_current())))


def _span_of(context: Any) -> bytes:
    """Return the ids of a context's span.

    No ids are returned if the trace is not sampled, because no tracing backend will store that trace.
    """
    try:
        span = sys.modules["opentelemetry.trace"].get_current_span(context).get_span_context()
        return int.to_bytes(span.trace_id << 64 | span.span_id, 24) if span.trace_flags.sampled else NO_SPAN
    except Exception as error:  # the program uses contexts without traces, or a test has mocked the span
        if not is_own_error(error):
            raise
        return NO_SPAN
