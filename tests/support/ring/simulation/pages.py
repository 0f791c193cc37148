"""Histories in which each response has several queries that share their reads, as those of a page do.

The invariants are those of :mod:`tests.support.ring.simulation.history`: every query of a response has the profiles
that were acknowledged before the response's request. Between and during the queries, blocks are also uploaded, evicted,
compacted and deleted.
"""

from __future__ import annotations

from contextvars import Context

from ingest.querier.shared_reads import sharing_reads
from ingest.query_executor.messages import ReadOp
from tests.support.ring.simulation.history import RingSimulation
from tests.support.ring.simulation.ingester import Machine

QUERIES_PER_PAGE = 5


class PageSimulation(RingSimulation):
    """One history."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        self.faults += [PageSimulation.upload, PageSimulation.upload_all, PageSimulation.compact]

    def query(self, is_disturbed: bool = True) -> bool:
        """Load a page, and return whether all its queries succeeded."""
        self._log("page")
        return Context().run(self._load_page, is_disturbed)  # a fault may load a page in the middle of another

    def upload_all(self, _: Machine) -> None:
        for machine in self.machines:
            self.upload(machine)

    def compact(self, _: Machine) -> None:
        if listed := sorted(self.bucket.catalogue.listed):
            self.bucket.compact(self.rng.sample(listed, self.rng.randint(1, len(listed))))

    def _load_page(self, is_disturbed: bool) -> bool:
        web, expected, successes = self.rng.choice(self.webs), self._surviving(), []
        with sharing_reads():
            for _ in range(QUERIES_PER_PAGE):
                listings, op = web.listings, self.rng.choice((ReadOp.MERGE, ReadOp.LABEL_VALUES))
                successes.append(self._query(web, op, expected, is_disturbed))
                self.counts["queries that list no blocks"] += successes[-1] and web.listings == listings
                if self.faults and is_disturbed and self.rng.random() < 0.3:
                    self._change_between_queries()
                    expected &= self._surviving()
        return all(successes)

    def _change_between_queries(self) -> None:
        self._log("between the queries:")
        self._is_querying = True
        self.rng.choice((self.fault, self.fault, self.push))()
        self._is_querying = False
        if self.rng.random() < 0.5:
            self.wait()
            self.bucket.delete_replaced()
