"""A fake health source that needs no installation."""

from __future__ import annotations

from ingest.operations.facts import HealthFacts
from ingest.operations.health_status import judge
from ring.core.hashring import Snapshot
from tests.support.ring.rings import NOW_MS, snapshot, spaced

SILENCE_MS = 15_000


class FixedHealth:
    """Reports fixed facts, by default those of three ingesters in three zones."""

    def __init__(self, ring: Snapshot | None = None, now_ms: int = NOW_MS, **more: object) -> None:
        """``more`` are fields of :class:`ingest.operations.facts.HealthFacts`."""
        members = snapshot(spaced("AAA", "abc"), zones=True) if ring is None else ring
        self.facts = HealthFacts(members, now_ms, SILENCE_MS, **more)  # type: ignore[arg-type]
        self.verdict = judge(self.facts)
