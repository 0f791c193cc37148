"""One planning run over all tenants: recovers lost jobs, plans new jobs, and picks the jobs to start.

Planning runs need no lock. Concurrent runs plan the same time windows, and the database stores only one job per window.
If a redundant job is stored anyway, the worker drops the job when it finds that the job's source blocks have been
replaced.
"""

from collections.abc import Sequence

from ingest.maintenance.compaction.plan import PlanLimits, plan_jobs, plan_rewrites
from ingest.maintenance.compaction.ports import CompactionCatalogue
from ingest.maintenance.compaction.rebuild import plan_rebuilds


class Planner:
    """Plans compaction jobs and schedules them."""

    def __init__(self, catalogue: CompactionCatalogue, bounds: PlanLimits, at_once: int) -> None:
        """Create the planner. ``at_once`` is the maximum number of concurrent jobs in the whole installation."""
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
            self._catalogue.add(tenant, plan_rebuilds(stale, busy, now_ns, self._bounds))
        return self.next()

    def resume(self) -> Sequence[int]:
        """Recover the jobs whose worker or message was lost, without planning new jobs.

        If any job was recovered, returns the jobs to start. Raises CompactionDatabaseError.
        """
        return self.next() if self._catalogue.recover() else ()

    def next(self) -> Sequence[int]:
        """Return the jobs to start next. Raises CompactionDatabaseError."""
        return self._catalogue.next(self._at_once)
