"""Sums a run's samples by the expression whose instruction each frame was executing.

The sums are for the report of ``phlare run`` only. Uploaded frames have lines, and no columns.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.events import SamplerEvent
from phlareweb.agent.decoding.symbols import SymbolTable
from phlareweb.agent.delivery.profiles import Samples

#: A thread in one of these states has CPU samples, or has yet to get its turn at the instruction.
_NOT_WAITING = (0, events.RUNNABLE, events.WAITS_FOR_GIL)


def add_expressions(sums: Samples, samples: Iterable[SamplerEvent]) -> None:
    """Add CPU samples, and the wall samples of waiting threads and tasks, to the samples of ``schemas.EXPRESSIONS``."""
    times: Counter[tuple[SymbolTable, bytes]] = Counter()
    for event in samples:
        if (origin := event.stack.origin) is None:
            continue
        if event.kind == events.CPU:
            times[origin] += 0 if event.detail else event.weight  # the garbage collector has a row of its own
        elif event.kind == events.TASK or event.detail >> 1 not in _NOT_WAITING:
            times[origin] += event.value
    for (symbols, payload), time_ns in times.items():
        for expression in symbols.expressions(payload):
            sums.setdefault((expression, ()), [0])[0] += time_ns
