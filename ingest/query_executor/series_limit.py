"""Enforces ``max_query_series``. Sample labels have no limit across profiles, so a query may match millions of series.

A source checks its result after every batch of rows, and the querier checks the replies as they arrive. A query that is
too large therefore costs little more than the largest one that is allowed.

Sample labels are limited in queries, not in pushes. A limit on pushes would lose whole profiles for one label, although
most queries add that label up.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from itertools import chain, islice
from typing import Final

from ingest.profiles.stacks.columns import Labels
from ingest.query_executor.messages import Excess, ReadOp, ReadReply, ReadRequest, decode_labels

#: A label value needs a fraction of a series' memory, so a listing may have this many per allowed series.
VALUES_PER_SERIES: Final = 8
#: The querier holds a timeline once per reply that has it. All replies together may have this multiple of the limit.
MAX_REPEATS: Final = 4
#: A listing that stops after this many entries needs no other limit.
MAX_TRUNCATED: Final = 100_000
#: The number of series that are examined to find the label with the most values.
_EXAMINED_SERIES: Final = 10_000


class TooManySeriesError(Exception):
    """A result exceeds the request's ``max_series``."""

    def __init__(self, excess: Excess) -> None:
        super().__init__(excess.label)
        self.excess = excess


def check_series(request: ReadRequest, series: Collection[Labels]) -> None:
    """Raise TooManySeriesError if these distinct series exceed the request's limit."""
    if 0 < request.max_series < len(series):
        raise TooManySeriesError(Excess(_label_with_most_values(series)))


def check_values(request: ReadRequest, values: Collection[str]) -> None:
    """Like :func:`check_series`, for the result of LABEL_VALUES."""
    if 0 < VALUES_PER_SERIES * request.max_series < len(values):
        raise TooManySeriesError(Excess(request.labels[0]))


def rejection_message(request: ReadRequest, excess: Excess) -> str:
    """Say which limit a query exceeds, and how to avoid that."""
    limit, label = request.max_series, excess.label
    if request.op is ReadOp.LABEL_VALUES:
        return (
            f"The label {label} has more than {VALUES_PER_SERIES * limit} values, {VALUES_PER_SERIES} times the limit "
            "max_query_series. Select fewer profiles or a shorter range."
        )
    problem = f"The query has more than {limit} series (max_query_series)."
    if excess.is_of_repeats:
        problem = (
            f"The blocks of the query have more than {MAX_REPEATS * limit} series together, {MAX_REPEATS} times the "
            "limit max_query_series."
        )
    return (
        f"{problem} The label with the most values is {label}. Request or group by other labels, or select fewer "
        "profiles or a shorter range."
    )


class SeriesCounter:
    """Checks the replies to one request together. Series are compared only once the replies could exceed the limit."""

    def __init__(self, request: ReadRequest) -> None:
        self._request = request
        self._entries = 0.0  # with repetitions
        self._uncounted: list[ReadReply] = []
        self._groups: set[Labels] = set()
        self._listed: set[bytes] = set()
        self._values: set[str] = set()

    def add(self, reply: ReadReply) -> None:
        """Raise TooManySeriesError if the source reports an excess, or if the replies so far exceed the limit."""
        request = self._request
        if reply.excess is not None:
            raise TooManySeriesError(reply.excess)
        if not request.max_series:
            return
        groups = max(len(reply.points), len(reply.integrals)) + sum(len(table.groups) for table in reply.totals)
        self._entries += groups + len(reply.series) + len(reply.strings) / VALUES_PER_SERIES
        self._uncounted.append(reply)
        while self._entries > request.max_series and self._uncounted:
            self._count(self._uncounted.pop())

    def _count(self, reply: ReadReply) -> None:
        request = self._request
        if request.op is ReadOp.LABEL_VALUES:
            self._values.update(reply.strings)
            check_values(request, self._values)
        elif request.op is ReadOp.PROJECT:
            self._listed.update(map(bytes, reply.series))
            if len(self._listed) > request.max_series:
                raise TooManySeriesError(Excess(_label_with_most_values(map(decode_labels, self._listed))))
        else:
            self._groups.update(_groups_of(reply))
            check_series(request, self._groups)
            if self._entries > MAX_REPEATS * request.max_series:
                raise TooManySeriesError(Excess(_label_with_most_values(self._groups), is_of_repeats=True))


def _groups_of(reply: ReadReply) -> Iterator[Labels]:
    yield from (tuple(line.labels) for line in reply.points)
    yield from (tuple(line.labels) for line in reply.integrals)
    yield from chain.from_iterable(table.groups for table in reply.totals)


def _label_with_most_values(series: Iterable[Labels]) -> str:
    values = Counter(name for name, _ in set(chain.from_iterable(islice(series, _EXAMINED_SERIES))))
    return max(sorted(values), key=values.__getitem__, default="")
