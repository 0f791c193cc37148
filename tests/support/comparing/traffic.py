"""Simulates the requests of a service, the profiles that an agent sends for them, and a ledger of the true costs."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from random import Random

from ingest.insights.calls.reader import CallReader
from ingest.profiles.labels.selector import Matcher, parse_selector, select_labels
from ingest.profiles.limits import Limits
from ingest.profiles.prepare import PreparedProfile, prepare_profile
from ingest.profiles.record.record import PushRecord
from ingest.profiles.stacks.columns import Labels
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from ingest.storage.head.head import Head
from phlareweb.common.profiles.profile_type import ProfileType
from tests.support.profiles.pprof_model import ANY_TIME, Profile, Sample
from tests.support.promql.scripts import LoadedSeries
from tests.support.querying.memory_sources import NOW_MS, TENANT, MemorySources

CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
#: CPU time that every process uses outside any call.
BACKGROUND_CORES = 0.02
_INTERVAL_S = 15
_TYPES = {
    "process_cpu": ((("cpu", "nanoseconds"),), ("cpu", "nanoseconds")),
    "calls": ((("calls", "count"), ("duration", "nanoseconds")), ("", "")),
    "sql": ((("queries", "count"), ("duration", "nanoseconds")), ("", "")),
    "outgoing": ((("requests", "count"), ("duration", "nanoseconds")), ("", "")),
    "call_queue": ((("queued", "count"), ("wait", "nanoseconds")), ("", "")),
}


@dataclass(frozen=True)
class Route:
    """A route, or a task if the name has no slash. Costs are means per call."""

    name: str
    per_second: float
    cpu_ms: float
    wait_ms: float = 0
    queries: int = 0
    method: str = ""
    outgoing: int = 0  #: calls to another service, which take all of ``wait_ms``
    queue_ms: float = 0  #: known for half of the calls

    @property
    def labels(self) -> Labels:
        if self.method:
            return ("method", self.method), ("route", self.name)
        is_route = self.name.startswith("/")
        return (("route", self.name), ("view", "view")) if is_route else (("queue", "celery"), ("task", self.name))


@dataclass(frozen=True)
class Call:
    """One completed call."""

    process: Labels
    route: Route
    start_s: float
    end_s: float
    cpu_ms: float


class _Counters(LoadedSeries):
    def label_sets(self, alternatives: Sequence[Sequence[Matcher]], start_ms: int, end_ms: int) -> list[Labels]:
        return list(self.select(alternatives, start_ms, end_ms).labels)


@dataclass
class Traffic:
    """Times are seconds since ``start_ms``."""

    start_ms: int = NOW_MS - 7_200_000
    rng: Random = field(default_factory=lambda: Random(1))
    ledger: list[Call] = field(default_factory=list)
    profiles: list[tuple[Labels, bytes]] = field(default_factory=list)
    counters: _Counters = field(default_factory=_Counters)

    def run(
        self,
        during: tuple[float, float],
        routes: Sequence[Route],
        counting: tuple[float, float] = (0, math.inf),
        **labels: str,
    ) -> Traffic:
        """Add a process whose calls arrive as a Poisson process.

        The process reports call counts only for the intervals that start within ``counting``.
        """
        process = tuple(sorted({"service_name": "shop", **labels}.items()))
        calls = [call for route in routes for call in self._calls(process, route, *during)]
        self.ledger += calls
        start_s = during[0]
        while start_s < during[1]:
            end_s = start_s + _INTERVAL_S + self.rng.uniform(-0.4, 0.4)
            samples = _samples(calls, start_s, end_s)
            for name in samples if counting[0] <= start_s < counting[1] else ["process_cpu"]:
                types, period_type = _TYPES[name]
                time_ns, duration_ns = round((self.start_ms + 1000 * start_s) * 1e6), round((end_s - start_s) * 1e9)
                profile = Profile(samples[name], types, period_type, 0, time_ns, duration_ns)
                self.profiles.append(((("__name__", name), *process), profile.encode()))
            start_s = end_s
        return self

    def scrape(self, pod: str, during: tuple[float, float], by_route: bool = True, reset_s: float = math.inf) -> None:
        """Add the counter ``requests_total`` of a pod, which restarts from zero at ``reset_s``."""
        calls = [one for one in self.ledger if ("pod", pod) in one.process]
        for route in {one.route.name if by_route else "" for one in calls}:
            labels = (("__name__", "requests_total"), ("http_route", route), ("job", "shop"), ("pod", pod))
            ends = [one.end_s for one in calls if route in ("", one.route.name)]
            points = self.counters.series.setdefault(tuple(pair for pair in labels if pair[1]), {})
            for at in range(math.ceil(during[0]) + 7, int(during[1]), _INTERVAL_S):
                since_s = reset_s if at > reset_s else -1
                points[self.start_ms + 1000 * at] = float(sum(since_s < end <= at for end in ends))

    def calls(self, route: str, selector: str = "{}", during: tuple[float, float] = (0, math.inf)) -> list[Call]:
        """Return the ledger's calls of a route that ended in a range."""
        matchers = _matchers(selector)
        found = (one for one in self.ledger if one.route.name == route and during[0] <= one.end_s < during[1])
        return [one for one in found if select_labels(matchers, one.process)]

    def selection(self, selector: str, during: tuple[float, float]) -> Selection:
        start_ms, end_ms = (self.start_ms + round(1000 * one) for one in during)
        return Selection((TENANT,), _matchers(selector), CPU, start_ms, end_ms - 1)

    def head(self) -> Head:
        """Store the profiles in a real head."""
        head = Head("head", TENANT, "ingester", 0)
        for labels, data in self.profiles:
            prepared = prepare_profile(data, TENANT, labels, ANY_TIME, NOW_MS * 10**6)
            assert isinstance(prepared, PreparedProfile), prepared
            head.append(PushRecord(TENANT, 0, prepared.symbols, prepared.groups))
        return head

    def stored(self, call_metrics: str = "") -> tuple[Querier, CallReader]:
        """Return the readers of :meth:`head`."""
        querier = MemorySources({"ingester": self.head()}).querier()
        return querier, CallReader(querier, lambda _: self.counters, lambda _: Limits(call_metrics=call_metrics))

    def _calls(self, process: Labels, route: Route, start_s: float, until_s: float) -> Iterator[Call]:
        while (start_s := start_s + self.rng.expovariate(route.per_second)) < until_s:
            cpu_ms = route.cpu_ms * self.rng.uniform(0.5, 1.5)
            if (end_s := start_s + (cpu_ms + route.wait_ms) / 1000) < until_s:
                yield Call(process, route, start_s, end_s, cpu_ms)


def _samples(calls: Sequence[Call], start_s: float, end_s: float) -> dict[str, list[Sample]]:
    """Return the samples of one interval by profile name. A call's CPU time is spread evenly over its duration."""
    cpu_ms: dict[Route, float] = defaultdict(float)
    duration_s: dict[Route, float] = defaultdict(float)
    ended: Counter[Route] = Counter()
    for one in calls:
        if (overlap_s := min(end_s, one.end_s) - max(start_s, one.start_s)) > 0:
            cpu_ms[one.route] += one.cpu_ms * overlap_s / (one.end_s - one.start_s)
            if one.end_s <= end_s:
                ended[one.route] += 1
                duration_s[one.route] += one.end_s - one.start_s
    background = Sample((("poll", "main.py", 1),), (round(BACKGROUND_CORES * (end_s - start_s) * 1e9),))
    samples: dict[str, list[Sample]] = defaultdict(list, process_cpu=[background])
    for route, used_ms in cpu_ms.items():
        stack = (("serve", "main.py", 3), (f"handle_{route.name.strip('/')}", "views.py", 88))
        samples["process_cpu"].append(Sample(stack, (round(used_ms * 1e6),), route.labels))
        if count := ended[route]:
            values = (count, round(duration_s[route] * 1e9))
            samples["calls"].append(Sample(((route.name, "", 0),), values, route.labels))
            if route.queries:
                samples["sql"].append(
                    Sample(stack, (count * route.queries, count * route.queries * 10**5), route.labels)
                )
            if route.outgoing:
                values = (count * route.outgoing, round(count * route.wait_ms * 1e6))
                samples["outgoing"].append(Sample((*stack, ("stock:80", "<outgoing>", 0)), values, route.labels))
            if route.queue_ms and (queued := count // 2):
                values = (queued, round(queued * route.queue_ms * 1e6))
                samples["call_queue"].append(Sample((("queue", "", 0),), values, route.labels))
    return samples


def _matchers(selector: str) -> tuple[Matcher, ...]:
    matchers = parse_selector(selector)
    assert isinstance(matchers, tuple), matchers
    return matchers
