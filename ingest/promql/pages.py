"""Sources that hand over the series of a selector page by page, so that no range is too much for them."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence

from ingest.profiles.labels.selector import Matcher
from ingest.promql.series import Series, SeriesSource

Alternatives = Sequence[Sequence[Matcher]]


class PagedSource(ABC):
    """What a :class:`~ingest.promql.series.SeriesSource` may offer as well."""

    @abstractmethod
    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield what ``select`` returns, in one page or more. Each series is whole in one of them.

        Only the samples in windows of ``length_ms`` are needed, which end at ``end_ms`` and every step before it.
        """


def pages_of(
    source: SeriesSource, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
) -> Iterator[Series]:
    """Yield the pages of any source."""
    if isinstance(source, PagedSource):
        return source.pages(alternatives, start_ms, end_ms, step_ms, length_ms)
    return iter([source.select(alternatives, start_ms, end_ms)])
