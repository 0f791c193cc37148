"""Simulates servers that go down or saturate, and their harmless look-alikes. Times are seconds before the present."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from itertools import accumulate, pairwise, takewhile

import numpy as np

from ingest.insights.findings.down import check_down
from ingest.insights.findings.findings import Finding
from ingest.insights.findings.saturation import check_saturation
from ingest.insights.findings.scope import CheckResult, CheckScope
from phlareweb.common.profiles import call_types, process_state
from tests.support.findings.checks import sources_of
from tests.support.findings.simulated_process import MIB, SimulatedProcess, added, at_line, tenant_of
from tests.support.querying.memory_sources import NOW_MS

BEGIN, ONSET, REPAIR = -1500, -900, -400
DAY, TICK = 86_400, 15
EXPORT = (("method", "GET"), ("route", "/export"))


@dataclass
class SimulatedService:
    """Each profile is delivered at its end, although it has the timestamp of its start."""

    random: np.random.Generator
    calls_per_minute: float = 10
    interval: int = 15
    _uploads: list[tuple[float, SimulatedProcess]] = field(default_factory=list)

    def serve(
        self, start: int, end: int, load: float = 0.2, host: str = "a", pool: str = "web", interval: int = 0
    ) -> SimulatedService:
        """Run four workers that are busy for the fraction ``load`` of their time. Calls arrive at random."""
        interval = interval or self.interval
        edges = [start, *range(start + int(self.random.integers(1, interval)), end, interval), end]
        for first, last in pairwise(edges):
            upload, capacity_ns = self._upload(last, host), 4e9 * (last - first)
            calls = self.random.poisson(self.calls_per_minute * (last - first) / 60) if load else 0
            busy_ns = capacity_ns * min(1, load * self.random.uniform(0.8, 1.2))
            in_pool = (("worker_pool", pool),)
            upload.send(process_state.RESIDENT, last, (added("[anonymous memory]"),), 100 * MIB)
            upload.send(process_state.HEARTBEATS, first, (added("serving" if calls else "idle"),), 1)
            upload.send(process_state.WORKER_CAPACITY, first, (added("4"),), capacity_ns, in_pool)
            for frame, share in (("GET /export", 0.85), ("GET /", 0.15)) if load else ():
                upload.send(process_state.WORKER_BUSY, first, (added(frame),), share * busy_ns, in_pool)
            if calls:
                upload.send(call_types.CALLS, first, (added("/export"),), calls, EXPORT)
                upload.send(call_types.WALL_TIME, first, at_line(30, "export"), 0.85 * busy_ns, EXPORT)
        return self

    def stop(self, at: int, host: str = "a") -> SimulatedService:
        self._upload(at, host).send(process_state.HEARTBEATS, at, (added("stopped"),), 1)
        return self

    def crash(self, times: Iterable[int], host: str = "b", is_script: bool = False) -> SimulatedService:
        """Raise KeyError at boot."""
        stack = (*at_line(3, "configure"), added("KeyError"))
        for at in times:
            upload = self._upload(at, host)
            if is_script:
                upload.send(call_types.FAILURES, at, stack, 1, (("call_kind", "run"), ("task", "app.py")))
            else:
                upload.send(process_state.HEARTBEATS, at - 1, (added("idle"),), 1)
                upload.send(process_state.DEATHS, at, (*stack, added("exit status 3")), 1)
        return self

    def kill(self, at: int, host: str = "a", process: int = 0) -> SimulatedService:
        self._upload(at, host, process).send(process_state.DEATHS, at, (*at_line(12), added("signal SIGKILL")), 1)
        return self

    def findings(self, is_delayed: bool = False) -> dict[int, tuple[Finding, ...]]:
        """Run the check at every tick on what has been delivered, and return its non-empty results."""
        tenant, down, saturated, results = tenant_of(), CheckResult(), CheckResult(), {}
        pending = sorted(self._uploads, key=lambda upload: -upload[0])
        for now in range(ONSET - int(self.random.integers(TICK)), 0, TICK):
            while pending and pending[-1][0] < now:
                pending.pop()[1].deliver(tenant)
            scope = CheckScope(sources_of(tenant.querier(), may_be_delayed=lambda _: is_delayed), NOW_MS + 1000 * now)
            down, saturated = check_down(scope, down), check_saturation(scope, saturated)
            if known := down.findings + saturated.findings:
                results[now] = known
        return results

    def _upload(self, at: float, host: str, process: int = 0) -> SimulatedProcess:
        upload = SimulatedProcess((("host", host), ("process", str(process)), ("service_name", "shop")))
        self._uploads.append((at, upload))
        return upload


Scenario = Callable[[SimulatedService], SimulatedService]
#: Kubernetes doubles its delay between restarts.
_RESTARTS = list(takewhile(REPAIR.__gt__, accumulate((10 * 2**n for n in range(9)), initial=ONSET + 3)))
_QUEUE = "queue exports"


def _deployed(service: SimulatedService) -> SimulatedService:
    return service.serve(BEGIN, ONSET).stop(ONSET)


def _at_load(service: SimulatedService, load: float, pool: str = "web", days_ago: int = 0) -> SimulatedService:
    for start, end, own_load in ((BEGIN, ONSET, 0.2), (ONSET, REPAIR, load), (REPAIR, 0, 0.2)):
        service.serve(start - days_ago * DAY, end - days_ago * DAY, own_load, pool=pool)
    return service


def _rolling_deploy_with_kills(service: SimulatedService) -> SimulatedService:
    for number in range(3):
        at = ONSET + 40 * number
        service.serve(BEGIN, at, host=f"old-{number}").kill(at, f"old-{number}")
    return service.serve(ONSET, 0)


#: Each lasts from ``ONSET`` to ``REPAIR``.
OUTAGES: dict[str, Scenario] = {
    "crash loop at boot": lambda service: _deployed(service).crash(_RESTARTS).serve(REPAIR, 0),
    "an idle service's supervisor gives up": lambda service: service.crash(_RESTARTS[:3]).serve(REPAIR, 0),
    "one crash at boot": lambda service: _deployed(service).crash([ONSET + 3]).serve(REPAIR, 0),
    "script crashes at boot": lambda service: _deployed(service).crash(_RESTARTS, is_script=True).serve(REPAIR, 0),
    "crash loop on one host": lambda service: service.serve(BEGIN, 0).crash(range(ONSET, REPAIR, 20)),
    "killed": lambda service: service.serve(BEGIN, ONSET).kill(ONSET).serve(REPAIR, 0),
    "host lost, replaced by an idle one": lambda service: service.serve(BEGIN, ONSET).serve(REPAIR, 0, 0, "b"),
    "web workers saturated": lambda service: _at_load(service, 2),
    "task workers saturated": lambda service: _at_load(service, 2, _QUEUE),
}
NON_OUTAGES: dict[str, Scenario] = {
    "deploy with a pause": lambda service: _deployed(service).serve(REPAIR, 0, host="b"),
    "rolling deploy with kills": _rolling_deploy_with_kills,
    "rolling deploy without a stop, then a lull": lambda service: service.serve(BEGIN, ONSET).serve(
        ONSET - 30, 0, 0, "b"
    ),
    "scaled to zero, one stop lost": lambda service: _deployed(service).serve(BEGIN, ONSET, host="b"),
    "scaled to zero": _deployed,
    "scaled to zero, a worker killed": lambda service: _deployed(service).kill(ONSET - 1, process=1),
    "scaled to zero, a script fails later": lambda service: _deployed(service).crash([REPAIR], is_script=True),
    "first quiet night": lambda service: _at_load(service, 0),
    "second quiet night": lambda service: _at_load(_at_load(service, 0, days_ago=1), 0),
    "an idle worker is killed": lambda service: _at_load(service, 0).kill(ONSET + 200, process=1),
    "one of two hosts lost": lambda service: service.serve(BEGIN, 0).serve(BEGIN, ONSET, host="b"),
    "high load": lambda service: _at_load(service, 0.7),
    "queue that is always busy": lambda service: service.serve(BEGIN, 0, 2, pool=_QUEUE),
    "nightly batch": lambda service: _at_load(_at_load(service, 2, _QUEUE, days_ago=1), 2, _QUEUE),
}
