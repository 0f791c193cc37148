"""Sources that return a selector's series page by page, so that large ranges fit in memory."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence

from ingest.profiles.labels.selector import Matcher
from ingest.promql.series import Series, SeriesSource

Alternatives = Sequence[Sequence[Matcher]]


class PagedSource(ABC):
    """An optional extension of :class:`~ingest.promql.series.SeriesSource` for paged reads."""

    @abstractmethod
    def select(self, alternatives: Alternatives, start_ms: int, end_ms: int) -> Series:
        """See :meth:`ingest.promql.series.SeriesSource.select`."""

    @abstractmethod
    def pages(
        self, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
    ) -> Iterator[Series]:
        """Yield the result of ``select`` in one or more pages. A series is never split between pages.

        The source may omit samples that are outside the evaluation windows. Each window is ``length_ms`` long. The last
        window ends at ``end_ms``, and the earlier windows end one step apart.
        """

    def summed(self, matchers: Sequence[Matcher], is_retained: Callable[[str], bool]) -> SeriesSource:
        """Return the source for the operand of ``sum``, a selector with these matchers.

        That source may add up series that agree in the labels that ``is_retained`` accepts, and omit the other labels.
        """
        return self


def pages_of(
    source: SeriesSource, alternatives: Alternatives, start_ms: int, end_ms: int, step_ms: int, length_ms: int
) -> Iterator[Series]:
    """Read a source page by page, or as a single page if it does not support paging."""
    if isinstance(source, PagedSource):
        return source.pages(alternatives, start_ms, end_ms, step_ms, length_ms)
    return iter([source.select(alternatives, start_ms, end_ms)])


def summed(source: SeriesSource, alternatives: Alternatives, is_retained: Callable[[str], bool]) -> SeriesSource:
    """See :meth:`PagedSource.summed`. Alternatives may overlap, so their series must stay apart to be deduplicated."""
    if isinstance(source, PagedSource) and len(alternatives) == 1:
        return source.summed(alternatives[0], is_retained)
    return source
