"""Reads how much a service's event loops stalled, and finds the route and line that blocked them."""

from collections import Counter
from collections.abc import Callable
from dataclasses import replace
from typing import Final, NamedTuple

import numpy as np

from ingest.insights.calls.steps import LONG_RANGE_MS, totals_by_type
from ingest.insights.service_stats.reader import narrowed
from ingest.insights.service_stats.scope import ComparedService
from ingest.profiles.calls import CALL_LABELS, Handler, handler_of
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.stacks.columns import Labels, StackProfile
from ingest.profiles.stacks.function_lines import nodes_with_function
from ingest.profiles.stacks.site_nodes import call_sites
from ingest.querier.observations import PROCESS_LABELS
from ingest.querier.types import Selection
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.call_types import STALL_TIME, STALLS
from phlareweb.common.time_units import NS_PER_MS

#: Stalls are notable if there are this many, and if they blocked one process for this fraction of the time.
_MIN_STALLS, _MIN_FRACTION = 5, 0.01
#: Maximum number of handlers whose stacks are read to find the cause.
_MAX_HANDLERS: Final = 3
#: Leaf frames of stalls that the running code did not cause, with their names in a message.
_RUNTIME_CAUSES: Final = {"[garbage collection]": "Garbage collection", "[waiting for the GIL]": "Waiting for the GIL"}
#: Such a cause is mentioned only if it accounts for this fraction of the stalled time.
_MIN_RUNTIME_FRACTION: Final = 0.1

_StackReader = Callable[[Selection], StackProfile]


class StallCause(NamedTuple):
    """What blocks an event loop."""

    text: str  #: whole sentences; empty if the cause is unknown
    handler: Handler | None = None
    site: CallSite | None = None


class StallSummary(NamedTuple):
    """The stalls of one release in a time range."""

    stalls: int
    mean_ns: float
    fraction: float  #: of the time in which the release ran, for the process that stalled longest
    cause: StallCause


def read_stalls(compared: ComparedService) -> StallSummary | None:
    """Return the stalls of the compared release, if they are notable. A service without stalls costs no query.

    Long ranges and those that need roll-ups are not searched, because roll-ups have no processes.
    """
    reader, service, sel = compared.reader, compared.service, compared.now
    if STALL_TIME not in service.types.every or service.end_ms - service.start_ms > LONG_RANGE_MS:
        return None
    labels, step_ms = (*PROCESS_LABELS, *sorted(CALL_LABELS)), sel.end_ms - sel.start_ms + 1
    counts, times = reader.log.value(totals_by_type(reader.querier, sel, (STALLS, STALL_TIME), step_ms, labels))
    if reader.log.result(None).sources.resolution_ms:
        return None
    instances: Counter[Labels] = Counter()
    handlers: Counter[Handler | None] = Counter()
    for group, time_ns in zip(times.group.tolist(), times.total.tolist(), strict=True):
        instances[instance_of(times.groups[group])] += time_ns
        handlers[handler_of(dict(times.groups[group]), counted=())] += time_ns
    periods = {period.name: period.end_ms - period.start_ms for period in service.activity.releases}
    run_ms = periods[compared.release] if len(periods) > 1 and compared.release in periods else service.run_ms
    stalls, fraction = int(counts.total.sum()), max(instances.values(), default=0) / (max(1, run_ms) * NS_PER_MS)
    if stalls < _MIN_STALLS or fraction < _MIN_FRACTION:
        return None
    cause = stall_cause(lambda part: reader.stacks(part, STALL_TIME), sel, handlers)
    return StallSummary(stalls, handlers.total() / stalls, min(1.0, fraction), cause)


def stall_cause(read: _StackReader, sel: Selection, handlers: Counter[Handler | None]) -> StallCause:
    """Return the main cause of the selected stalls. ``handlers`` has their nanoseconds by route or task.

    Garbage collection and the GIL stall whichever route happens to run, so no route is blamed for such stalls.
    """
    profile = read(sel)
    total = int(profile.node_self.sum())
    runtime = {name: own for name, own, _ in top_functions(profile) if name in _RUNTIME_CAUSES}
    sentences = [
        _sentence(_RUNTIME_CAUSES[name], own / total)
        for name, own in runtime.items()
        if own and own >= _MIN_RUNTIME_FRACTION * total
    ]
    if 2 * sum(runtime.values()) >= total:
        return StallCause(" ".join(sentences))
    site, handler, time_ns = _main_site(read, sel, handlers, profile)
    if site is not None:
        position, route = f" ({site.position})" if site.position else "", f" in {handler.title}" if handler else ""
        sentences.insert(0, _sentence(f"{site.function}{position}{route}", time_ns / total))
    return StallCause(" ".join(sentences), handler, site)


def of_handler(sel: Selection, handler: Handler | None) -> Selection:
    """Restrict a selection to a route or task, unless ``handler`` is None."""
    return sel if handler is None else narrowed(sel, *handler.exact_matchers)


def instance_of(labels: Labels) -> Labels:
    """Return the labels of a series without those of its calls."""
    return tuple(pair for pair in labels if pair[0] not in CALL_LABELS)


def _main_site(
    read: _StackReader, sel: Selection, handlers: Counter[Handler | None], profile: StackProfile
) -> tuple[CallSite | None, Handler | None, int]:
    """Return the source line that blocks the event loop longest, its handler, and the blocked time in nanoseconds.

    A line's time is computed separately for each handler (route or task).
    """
    best: tuple[CallSite | None, Handler | None, int] = None, None, 0
    for handler, time_ns in handlers.most_common(_MAX_HANDLERS):
        if time_ns <= best[2]:
            break
        own = profile if handler is None else read(of_handler(sel, handler))
        for site, value in call_sites(_without_runtime(own)).most_common(1):
            # If the handler is None, the profile covers the whole release, so the line may already have been found
            # for a handler.
            if value > best[2] and (handler is not None or site != best[0]):
                best = site, handler, value
    return best


def _without_runtime(profile: StackProfile) -> StackProfile:
    """Return the profile without the stacks that end in garbage collection or in waiting for the GIL."""
    is_runtime = np.logical_or.reduce([nodes_with_function(profile.symbols, name) for name in _RUNTIME_CAUSES])
    return replace(profile, node_self=np.where(is_runtime, 0, profile.node_self))


def _sentence(cause: str, fraction: float) -> str:
    return f"{cause} causes {100 * fraction:.0f} % of the stalled time."
