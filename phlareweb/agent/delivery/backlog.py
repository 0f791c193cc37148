"""Collects the samples that are sent a second time, as ``CALL_BACKLOG``, when a long call or a run is counted.

Samples of long calls and of runs are sent twice: at once, so that flame graphs are live, and as a backlog when the call
is counted. Holding them back would hide a call that spins forever, and a program is known to be a run only at its end.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping

from phlareweb.agent import schemas
from phlareweb.agent.decoding.estimator import divide
from phlareweb.agent.delivery.accumulator import truncate
from phlareweb.agent.delivery.profiles import LabelPairs, ProfileSchema, Samples, Stack

#: The indexes of the values.
WALL, CPU, QUERIES, SQL, REQUESTS, OUTGOING, ERRORS = _COLUMNS = range(len(schemas.CALL_BACKLOG.sample_types))
#: By the name of a profile, the indexes of its sample types.
OPERATION_COLUMNS = {schemas.QUERIES.name: (QUERIES, SQL), schemas.OUTGOING.name: (REQUESTS, OUTGOING, ERRORS)}
_MAX_STACKS = 20_000


class Backlog:
    """Wall time, CPU time, queries and outgoing calls by stack, in bounded memory."""

    def __init__(self) -> None:
        self._samples: Samples = {}

    def add(self, stack: Stack, column: int, value: int) -> None:
        """Add to one of the values of a stack."""
        self._samples.setdefault((stack, ()), [0] * len(_COLUMNS))[column] += value
        if len(self._samples) > _MAX_STACKS:
            self._samples = truncate(self._samples, _MAX_STACKS // 2)

    def add_operations(self, schema: ProfileSchema, stack: Stack, values: list[int]) -> None:
        """Add a sample of queries or outgoing calls. Samples of other profiles are ignored."""
        for column, value in zip(OPERATION_COLUMNS.get(schema.name, ()), values, strict=False):
            self.add(stack, column, value)

    def reassign(self, column: int, observed: Mapping[Stack, int], total: int) -> None:
        """Replace a column by ``total``. No stack gets more of it than was observed, and the rest is not sampled."""
        explained = min(total, sum(observed.values()))
        for values in self._samples.values():
            values[column] = 0
        for stack, part in zip(observed, divide(explained, list(observed.values())), strict=True):
            self.add(stack, column, part)
        self.add((schemas.NOT_SAMPLED,), column, total - explained)

    def column(self, column: int) -> Counter[Stack]:
        """Return the values of one column by stack."""
        return Counter({stack: values[column] for (stack, _), values in self._samples.items() if values[column]})

    def total(self, column: int) -> int:
        """Return the sum over all stacks."""
        return sum(values[column] for values in self._samples.values())

    def labelled(self, labels: LabelPairs) -> Samples:
        """Return the samples with the labels of their call."""
        return {(stack, labels): values for (stack, _), values in self._samples.items() if any(values)}
