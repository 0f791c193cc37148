"""One round of planning over all tenants: gives back what is lost, plans, and says whose turn it is.

Rounds need no lock. Two at once plan the same windows, of which the database keeps one job each; and a job that should
not be there finds its sources replaced and is void.
"""

from __future__ import annotations

from collections.abc import Sequence

from ingest.compaction.plan import PlanLimits, plan_jobs, plan_rewrites
from ingest.compaction.ports import CompactionCatalogue
from ingest.compaction.rebuild import plan_rebuilds


class Planner:
    """Runs rounds."""

    def __init__(self, catalogue: CompactionCatalogue, bounds: PlanLimits, at_once: int) -> None:
        """``at_once``: jobs of the whole installation that may be at work."""
        self._catalogue = catalogue
        self._bounds = bounds
        self._at_once = at_once

    def round(self) -> Sequence[int]:
        """Plan for every tenant and return the jobs to be sent to workers. Raises CompactionDatabaseError."""
        self._catalogue.recover()
        now_ns = self._catalogue.now_ns()
        for tenant in self._catalogue.tenants():
            blocks, busy = self._catalogue.candidates(tenant)
            self._catalogue.add(tenant, plan_jobs(blocks, busy, now_ns, self._bounds))
        for tenant, touched in self._catalogue.to_rewrite().items():
            self._catalogue.add(tenant, plan_rewrites(touched, self._bounds))
        for tenant, (stale, busy) in self._catalogue.to_rebuild().items():
            self._catalogue.add(tenant, plan_rebuilds(stale, busy, self._bounds))
        return self.next()

    def resume(self) -> Sequence[int]:
        """Return the jobs whose turn it is if a worker or a message was lost, without planning. Raises
        CompactionDatabaseError.
        """
        return self.next() if self._catalogue.recover() else ()

    def next(self) -> Sequence[int]:
        """Return the jobs whose turn it is. Raises CompactionDatabaseError."""
        return self._catalogue.next(self._at_once)
