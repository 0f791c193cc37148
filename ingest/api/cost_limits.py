"""The budgets of CPU time and memory that the HTTP and gRPC servers enforce, and the errors of stopped requests."""

import traceback
from dataclasses import dataclass
from typing import Final

import structlog
from django.conf import settings

from ingest.config import IngestConfig
from ingest.profiles.reasons import Reason, Rejection
from ingest.scheduling.fair_scheduler import Capacity
from ingest.scheduling.heap import trim_heap
from ingest.scheduling.watch import CostBudget, RequestStoppedError, StopCause
from ingest.scheduling.watchdog import Watchdog, shield_request

log = structlog.get_logger(__name__)

#: Threads beyond ``PHLARE_WEB_THREADS``, each for a tenant that has no push running.
_TENANT_RESERVE: Final = 8


@dataclass(frozen=True, slots=True)
class CostLimits:
    """The watchdog of a web process, with the budget of each kind of request."""

    watchdog: Watchdog
    push: CostBudget
    query: CostBudget


def _cost_limits(config: IngestConfig) -> CostLimits:
    return CostLimits(
        Watchdog(config.request_memory_bytes + config.query_memory_bytes),
        CostBudget(config.push_cpu_seconds, config.request_memory_bytes, "PHLARE_PUSH_CPU_SECONDS"),
        CostBudget(config.query_cpu_seconds, config.request_memory_bytes, "PHLARE_QUERY_CPU_SECONDS"),
    )


#: No singleton, because the web server's event thread must never wait for the lock under which those are built.
COST_LIMITS: Final = _cost_limits(settings.INGEST)


def push_capacity(threads: int) -> Capacity:
    """Return how the tenants share the threads of pushes. The queue is bounded by the buffers for bodies."""
    return Capacity(threads, 0, _TENANT_RESERVE)


def reject_allocation(error: MemoryError) -> Rejection:
    """Return the rejection of a failed allocation. Other requests may be the cause, so clients retry it."""
    log.warning("allocation_failed", exc_info=error)
    message = (
        "The request needs more memory than the server has for it (PHLARE_REQUEST_MEMORY_BYTES). Send or query less."
    )
    return Rejection(Reason.DEADLINE, message)


def reject_stopped(error: RequestStoppedError) -> Rejection:
    """Free the memory of the current request, which has been stopped, and return the rejection for its client."""
    shield_request()
    log.warning("request_stopped", cause=error.cause.name.lower(), function=_interrupted_function(error))
    traceback.clear_frames(error.__traceback__)
    trim_heap()
    match error.cause:
        case StopCause.CPU_TIME:
            budget = f"{error.budget.cpu_seconds:g} s of CPU time ({error.budget.cpu_setting})"
        case StopCause.MEMORY:
            budget = f"{error.budget.memory_bytes >> 20} MiB of memory (PHLARE_REQUEST_MEMORY_BYTES)"
        case StopCause.PROCESS_MEMORY:
            message = (
                "The request was stopped, because the running requests together exceeded the memory of the server "
                "(PHLARE_REQUEST_MEMORY_BYTES plus PHLARE_QUERY_MEMORY_BYTES). Nothing was stored. Try again."
            )
            return Rejection(Reason.DEADLINE, message)
        case StopCause.CLIENT_LEFT:
            return Rejection(Reason.DEADLINE, "The client left before the push was read. Nothing was stored.")
    message = f"The request exceeded its budget of {budget}, and was stopped. Nothing was stored. Send or query less."
    return Rejection(Reason.COST_LIMIT, message)


def _interrupted_function(error: RequestStoppedError) -> str:
    *_, (interrupted, _), _watchdog = traceback.walk_tb(error.__traceback__)
    return f"{interrupted.f_globals['__name__']}.{interrupted.f_code.co_qualname}"
