"""Builds the selection of a query."""

from __future__ import annotations

from ingest.querier.types import Selection
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.querying.memory_sources import TENANT
from tests.support.storage.pushes import CPU, CPU_PERIOD

TYPE = ProfileType("process_cpu", CPU[0].name, CPU[0].unit, CPU_PERIOD.name, CPU_PERIOD.unit)


def selection(start_ms: int, end_ms: int) -> Selection:
    return Selection((TENANT,), (), TYPE, start_ms, end_ms)
