"""Reads call counts from a counter metric, for services whose profiler does not count calls."""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

import numpy as np

from ingest.insights.calls.arrays import F64
from ingest.profiles.calls import LABEL_ROUTE
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, selector_text
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.stacks.columns import Labels
from ingest.promql.evaluate import Evaluator, Range
from ingest.promql.parser import parse
from ingest.promql.series import QueryError, SeriesSource, Vector
from ingest.querier.types import QueryRejectedError
from phlareweb.common.time_units import MS_PER_MINUTE, MS_PER_SECOND

#: For a label of profiles, the label that stands in for it in a metric that lacks it.
_ALIASES: Final = {LABEL_SERVICE_NAME: "job", LABEL_ROUTE: "http_route"}
#: Shortest step. It contains two samples and two profiles if both are sent once a minute.
MIN_STEP_MS: Final = 2 * MS_PER_MINUTE


class CounterSource(SeriesSource, Protocol):
    """A source of samples that can also list its series."""

    def label_sets(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> Collection[Labels]:
        """Return the labels of the matching series."""


@dataclass(frozen=True, slots=True)
class CallMetric:
    """The series of a counter that belong to a selection of profiles."""

    source: CounterSource
    matchers: tuple[Matcher, ...]
    names: Mapping[str, str]  #: for each label that profiles and counter share, its name in the counter

    @classmethod
    def find(
        cls,
        source: CounterSource,
        counter: Sequence[Matcher],
        matchers: Sequence[Matcher],
        profile_labels: Collection[str],
        range_ms: tuple[int, int],
    ) -> CallMetric | None:
        """Return the series of ``counter`` that match ``matchers``. Matchers on labels that the counter lacks are
        ignored.

        Returns None if no series matches, or if the counter has no label that identifies the service.
        """
        label_sets = [dict(labels) for labels in source.label_sets([counter], *range_ms)]
        present = {name for labels in label_sets for name in labels}
        names = {
            name: own
            for name in profile_labels
            if name.isidentifier() and (own := name if name in present else _ALIASES.get(name, "")) in present
        }
        own_matchers = [
            Matcher(names[matcher.name], matcher.op, matcher.value) for matcher in matchers if matcher.name in names
        ]
        has_series = any(
            all(matcher.matches(labels.get(matcher.name, "")) for matcher in own_matchers) for labels in label_sets
        )
        return cls(source, (*counter, *own_matchers), names) if has_series and LABEL_SERVICE_NAME in names else None

    def counts(self, steps: Range) -> Iterator[tuple[dict[str, str], F64]]:
        """Yield each series' labels and its number of calls in each step. The number is NaN if a step has no rate.

        Raises QueryRejectedError if the query exceeds a limit.
        """
        by = ", ".join(sorted(set(self.names.values())))
        query = f"sum by ({by}) (rate({selector_text(self.matchers)}[{steps.step_ms}ms]))"
        try:
            rates = Evaluator(self.source, steps).evaluate(parse(query))
        except QueryError as error:
            message = f"The counter that the setting call_metrics names cannot be read: {error}"
            raise QueryRejectedError(Rejection(Reason.QUERY_LIMIT, message)) from error
        assert isinstance(rates, Vector)
        rates = rates.floats()
        calls = np.where(rates.present, rates.values * steps.step_ms / MS_PER_SECOND, np.nan)
        for labels, row in zip(map(dict, rates.labels), calls, strict=True):
            yield {name: labels[own] for name, own in self.names.items() if own in labels}, row
