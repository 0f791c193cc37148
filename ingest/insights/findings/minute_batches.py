"""Reads the recent minutes for the check for rises: many services with one query, and only what has changed."""

from operator import itemgetter
from typing import Final

from ingest.insights.calls.kinds import CallKinds
from ingest.insights.findings.call_series import SERIES_TYPES, SeriesKey, series_of
from ingest.insights.findings.minute_cache import MinuteQuery, MinuteReader
from ingest.insights.findings.series import StepTotals
from ingest.insights.findings.service_batch import ServiceBatch
from ingest.profiles.calls import HANDLER_LABELS
from ingest.querier.types import Selection
from phlareweb.common.time_units import MS_PER_MINUTE

_QUERY: Final = MinuteQuery(SERIES_TYPES, tuple(HANDLER_LABELS))


def read_minute_series(
    read_minutes: MinuteReader, batch: ServiceBatch, kinds: CallKinds, sel: Selection
) -> dict[SeriesKey, StepTotals]:
    """Return the series of the service that ``sel`` selects. Raises QueryRejectedError and UnavailableError."""
    tables = batch.read(_QUERY, sel, lambda wider: read_minutes(wider, _QUERY).items(), itemgetter(0))
    return series_of(tables[0][1], kinds, sel.start_ms, MS_PER_MINUTE) if tables else {}
