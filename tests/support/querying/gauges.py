"""A querier with profiles of a gauge."""

from __future__ import annotations

from ingest.profiles.labels.profile_type import parse_profile_type
from ingest.profiles.limits import Limits
from ingest.profiles.stacks.columns import SampleType
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources

HEAP = (SampleType("inuse_space", "bytes"),)
TYPE = parse_profile_type("memory:inuse_space:bytes:cpu:nanoseconds")


def querier_for(sources: MemorySources, seconds: float) -> tuple[Querier, Selection]:
    limits = Limits(max_query_lookback_ns=0, max_query_length_ns=0)
    return sources.querier(limits), Selection((TENANT,), (), TYPE, NOW_MS - round(1000 * seconds), NOW_MS)
