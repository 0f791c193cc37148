"""Collects the samples that are sent a second time, as ``CALL_BACKLOG``, when a long call or a run is counted."""

from __future__ import annotations

from phlareweb.agent import schemas
from phlareweb.agent.delivery.accumulator import truncate
from phlareweb.agent.delivery.profiles import LabelPairs, Samples, Stack

#: The indexes of the values.
WALL, CPU, QUERIES, SQL = range(len(schemas.CALL_BACKLOG.sample_types))
_MAX_STACKS = 20_000


class Backlog:
    """Wall time, CPU time and queries by stack, in bounded memory."""

    def __init__(self) -> None:
        self._samples: Samples = {}

    def add(self, stack: Stack, column: int, value: int) -> None:
        """Add to one of the values of a stack."""
        self._samples.setdefault((stack, ()), [0, 0, 0, 0])[column] += value
        if len(self._samples) > _MAX_STACKS:
            self._samples = truncate(self._samples, _MAX_STACKS // 2)

    def total(self, column: int) -> int:
        """Return the sum over all stacks."""
        return sum(values[column] for values in self._samples.values())

    def labelled(self, labels: LabelPairs) -> Samples:
        """Return the samples with the labels of their call."""
        return {(stack, labels): values for (stack, _), values in self._samples.items() if any(values)}
