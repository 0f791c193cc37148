"""Sources that return a selector's series page by page, so that large ranges fit in memory."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator, Sequence

from ingest.profiles.labels.selector import Matcher
from ingest.promql.series import Series, SeriesSource

Alternatives = Sequence[Sequence[Matcher]]


class PagedSource(ABC):
    """An optional extension of :class:`~ingest.promql.series.SeriesSource` for paged reads."""

    @abstractmethod
    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the result of ``select`` in one or more pages. A series is never split between pages.

        The source may omit samples that are outside the evaluation windows. Each window is ``length_ms`` long. The last
        window ends at ``end_ms``, and the earlier windows end one step apart.
        """


def pages_of(
    source: SeriesSource, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
) -> Iterator[Series]:
    """Read a source page by page, or as a single page if it does not support paging."""
    if isinstance(source, PagedSource):
        return source.pages(alternatives, start_ms, end_ms, step_ms, length_ms)
    return iter([source.select(alternatives, start_ms, end_ms)])
