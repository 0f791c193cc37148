"""Fixed scenarios for the error rates of verdicts. Most uploads are simulated; storage, queries and gate are real.

Each side runs on a machine of its own speed, which drifts and affects the routes unevenly, under a changing mix of
requests. Every head of a scenario is compared with several baselines, so the trials are not independent.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import lru_cache, partial
from random import Random
from typing import Any, NamedTuple

from ingest.insights.calls.reader import CallReader
from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.comparer import PerCallComparer
from ingest.insights.service_stats.outliers import read_outlier
from ingest.profiles.limits import Limits
from ingest.querier.service import Querier
from ingest.storage.head.head import Head
from phlareweb.cli.comparison_formats import Limit, why_inconclusive
from tests.support.comparing.requests import FULL_RATE_MS, View, Work, serve
from tests.support.comparing.traffic import CPU, Traffic
from tests.support.comparing.upgrades import JINJA, REQUESTS, RecordedScript
from tests.support.findings.simulated_process import SimulatedProcess, tenant_of
from tests.support.querying.memory_sources import MemorySources

#: Thresholds are chosen with the first seeds. Published figures come from the second.
TUNING_SEEDS, HELD_OUT_SEEDS = range(10), range(1000, 1010)
BASELINES_PER_HEAD = 3
_GATE = Limit("+", 2)
#: Standard deviations of logarithms: of the speed between machines, over time, and of one route between processes.
_MACHINE, _DRIFT, _PROCESS = 0.07, 0.04, 0.025
_PERIOD_S = 40

_QUERY = Work("load", 5, 1, 1, queries=2, library="execute")
_PARTNER = Work("ask", 60, wait_ms=80, library="recv")
_CART = View("GET /cart", 1.5, (_QUERY, Work("cart", 10, 12), Work("total", 11, 8, library="add")))
_OTHERS = (
    View("GET /search", 1, (_QUERY, replace(_QUERY, line=6, queries=12, chance=0.3), Work("search", 20, 30))),
    View("GET /stock", 1, (Work("stock", 30, 12), _PARTNER, Work("stock", 31, raises="OSError", chance=0.02))),
    View("POST /order", 0.5, (_QUERY, Work("order", 40, 35), Work("pay", 41, wait_ms=900, chance=0.04)), queue_ms=80),
    View("GET /admin", 0.04, (_QUERY, Work("admin", 50, 150), Work("count", 51, 500, chance=0.15))),
)


@dataclass(frozen=True)
class Site:
    """One release of a web service."""

    views: tuple[View, ...] = (_CART, *_OTHERS)
    seconds: int = 240
    is_suite: bool = False  #: every run makes the same calls
    speed: float = 1  #: the factor of the machine on CPU time
    busy: float = 1  #: its factor on the duration of computing
    has_states: bool = True
    stack_ms: float = 10  #: the CPU time per stack; more in a service that has run for a while
    young_seconds: int = 0  #: until then, stacks are taken at the full rate
    episode: tuple[int, View] | None = None  #: further calls in the upload at this second
    host: str = field(default="", repr=False)  #: the value of the label; it does not change the seed

    def plus(self, *work: Work, routes: slice = slice(1)) -> Site:
        """Add work to some routes, by default to the first."""
        return self.edited(lambda view: replace(view, work=(*view.work, *work)), routes)

    def times(self, factor: float, routes: slice = slice(1)) -> Site:
        """Multiply the CPU time of some routes."""
        return self.edited(partial(_scaled, factor=factor), routes)

    def edited(self, edit: Callable[[View], View], routes: slice = slice(1)) -> Site:
        return replace(self, views=tuple(edit(view) if view in self.views[routes] else view for view in self.views))

    def record(self, traffic: Traffic, **labels: str) -> None:
        rng = traffic.rng
        labels |= {"host": self.host} if self.host else {}
        machine = self.speed * rng.lognormvariate(0, _MACHINE)
        processes = [(rng.lognormvariate(0, _PROCESS), rng.uniform(0.7, 1.3)) for _ in self.views]
        runnable = "[runnable]" if self.has_states else ""
        run = partial(serve, traffic, busy=self.busy, runnable=runnable, **labels)
        for start_s in range(0, self.seconds, _PERIOD_S):
            speed = machine * rng.lognormvariate(0, _DRIFT)
            views = [
                replace(
                    _scaled(view, own * speed**sensitivity),
                    per_second=view.per_second * (1 if self.is_suite else rng.uniform(0.5, 1.5)),
                    queue_ms=view.queue_ms * rng.lognormvariate(0, 0.6),
                )
                for view, (own, sensitivity) in zip(self.views, processes, strict=True)
            ]
            stack_ms = FULL_RATE_MS if start_s < self.young_seconds else self.stack_ms
            run((start_s, min(start_s + _PERIOD_S, self.seconds)), views, replay=self.is_suite, stack_ms=stack_ms)
        if self.episode:
            run((self.episode[0], self.episode[0] + 1), [self.episode[1]], replay=True, stack_ms=self.stack_ms)


@dataclass(frozen=True)
class Script:
    """The runs of one release of a script."""

    runs: int
    cpu_seconds: tuple[tuple[str, float], ...] = (("parse", 0.1), ("check", 0.1), ("write", 0.05))
    factor: float = 1
    wait_seconds: float = 0.1


def _scaled(view: View, factor: float) -> View:
    return replace(view, work=tuple(replace(work, cpu_ms=work.cpu_ms * factor) for work in view.work))


def _with_route(site: Site, cpu_ms: float) -> Site:
    return replace(site, views=(*site.views, View("GET /similar", 0.5, (Work("similar", 70, cpu_ms),))))


_ALL = slice(None)
_SITE, _SHORT = Site(), Site(seconds=30)
_SUITE = Site(seconds=30, is_suite=True).edited(
    lambda view: replace(view, work=tuple(work for work in view.work if work.chance == 1)), _ALL
)
_STEPS = (Work(f"step{at}", 100 + at, 2, library=f"run{at}", caller=9) for at in range(20))
_YOUNG = Site((View(_CART.name, 0.8, tuple(_STEPS)),), 160, stack_ms=FULL_RATE_MS)
_THINNED, _PARTLY_THINNED = replace(_YOUNG, stack_ms=100), replace(_YOUNG, stack_ms=100, young_seconds=40)
_OVERDUE = Work("export", 99, 150, chance=0.08, is_overdue=True)
_STRIP = Work("strip", 14, 10, library="sub", caller=9)
_SINGLE, _STATELESS = Site((_CART,)), Site(has_states=False)
_N_PLUS_1, _ERROR = replace(_QUERY, function="row", line=13, queries=20), Work("loan", 91, raises="KeyError")
_IMPORT = Work("<module>", 2, 900, library="_find_and_load")
_MOVED = (_QUERY, Work("cart", 10, 4), Work("cart", 10, 8, library="encode"), _CART.work[2])

Release = Site | Script | RecordedScript
#: The baseline and the head of each scenario.
Releases = Mapping[str, tuple[Release, Release]]
HARMLESS: Releases = {
    "same code": (_SITE, _SITE),
    "same code, one route": (_SINGLE, _SINGLE),
    "same code, 30 s": (_SHORT, _SHORT),
    "same code, test suite": (_SUITE, _SUITE),
    "same code, thinned baseline": (_THINNED, _YOUNG),
    "same code, partly thinned baseline": (_PARTLY_THINNED, _YOUNG),
    "same code, partly thinned release": (_YOUNG, _PARTLY_THINNED),
    "same code, baseline thinned except in slow calls": (_THINNED.plus(_OVERDUE), _YOUNG.plus(_OVERDUE)),
    "a machine that is 15 % slower": (_SITE, replace(_SITE, speed=1.15)),
    "a machine that is 15 % slower, with host labels": (replace(_SITE, host="a"), replace(_SITE, speed=1.15, host="b")),
    "a busy host": (_SITE, replace(_SITE, busy=4)),
    "a busy host, no thread states": (_STATELESS, replace(_STATELESS, busy=4)),
    "a busy host, test suite": (_SUITE, replace(_SUITE, busy=4)),
    "a warm-up": (_SITE, replace(_SITE, episode=(0, View(_CART.name, 0.1, (_IMPORT,))))),
    "a short incident": (_SITE, replace(_SITE, episode=(100, View(_CART.name, 4, (_ERROR, *[_PARTNER] * 9))))),
    "a cheap new route": (_SITE, _with_route(_SITE, 6)),
    "work that moved": (_SITE, _SITE.edited(lambda view: replace(view, work=_MOVED))),
    "same script, 1 run": (Script(1), Script(1)),
    "same script, 3 runs": (Script(3), Script(3)),
    "same script, 12 runs": (Script(12), Script(12)),
    "work that moved in a script": (
        Script(12),
        Script(12, (("parse", 0.05), ("check", 0.05), ("resolve", 0.1), ("write", 0.05))),
    ),
    "recorded: requests 2.31.0 to 2.32.5, which moves an import": (REQUESTS["2.31.0"], REQUESTS["2.32.5"]),
    "recorded: requests 2.32.5 to 2.31.0": (REQUESTS["2.32.5"], REQUESTS["2.31.0"]),
    "recorded: Jinja 3.0.3 to 3.1.6": (JINJA["3.0.3"], JINJA["3.1.6"]),
}
REGRESSIONS: Releases = {
    "a route +20 % CPU": (_SITE, _SITE.times(1.2)),
    "a route +50 % CPU": (_SITE, _SITE.times(1.5)),
    "three of five routes +50 % CPU": (_SITE, _SITE.times(1.5, slice(3))),
    "all routes +50 % CPU": (_SITE, _SITE.times(1.5, _ALL)),
    "the only route +50 % CPU": (_SINGLE, _SINGLE.times(1.5)),
    "a route +200 % CPU, test suite": (_SUITE, _SUITE.times(3)),
    "a new function, +12 % of a route": (_SITE, _SITE.plus(Work("strip", 14, 2.5, library="sub"))),
    "a new function, +2 ms everywhere": (_SITE, _SITE.plus(Work("is_robot", 7, 2, library="match"), routes=_ALL)),
    "a new function, +25 %, thinned baseline": (_THINNED, _YOUNG.plus(_STRIP)),
    "a new function, +25 %, partly thinned baseline": (_PARTLY_THINNED, _YOUNG.plus(_STRIP)),
    "a new function, +25 %, partly thinned release": (_YOUNG, _PARTLY_THINNED.plus(_STRIP)),
    "an expensive new route": (_SITE, _with_route(_SITE, 40)),
    "N+1 queries, 30 s": (_SHORT, _SHORT.plus(_N_PLUS_1)),
    "N+1 queries in a fifth of the calls": (_SITE, _SITE.plus(replace(_N_PLUS_1, chance=0.2))),
    "5 % fail": (_SITE, _SITE.plus(replace(_ERROR, chance=0.05))),
    "a third fail, test suite": (_SUITE, _SUITE.plus(replace(_ERROR, chance=1 / 3))),
    "a wait +50 %": (_SITE, _SITE.plus(replace(_PARTNER, wait_ms=40), routes=slice(2, 3))),
    "a new wait, test suite": (_SUITE, _SUITE.plus(_PARTNER)),
    "a new wait on a busy host": (_SITE, replace(_SITE.plus(_PARTNER), busy=3)),
    "a new wait, no thread states": (_STATELESS, _STATELESS.plus(replace(_PARTNER, wait_ms=30))),
    "a new wait everywhere": (_SITE, _SITE.plus(Work("audit", 3, wait_ms=50), routes=_ALL)),
    "a slow tail": (_SITE, _SITE.plus(replace(_PARTNER, wait_ms=300, chance=0.08))),
    "5 times the time in the queue": (_SITE, _SITE.edited(lambda view: replace(view, queue_ms=400), slice(3, 4))),
    "a script with 20 times the CPU time, 1 run": (Script(1), Script(1, factor=20)),
    "a script +100 % CPU, 3 runs": (Script(3), Script(3, factor=2)),
    "a script +50 % CPU, 12 runs": (Script(12), Script(12, factor=1.5)),
    "a script with a new function, +25 %": (Script(12), Script(12, (*Script.cpu_seconds, ("resolve", 0.0625)))),
    "a script that waits 1 s, 4 runs, no thread states": (Script(4), Script(4, wait_seconds=1)),
    "recorded: requests 2.31.0 to 2.32.3, which loads certificates": (REQUESTS["2.31.0"], REQUESTS["2.32.3"]),
}
#: The factor on the durations of one of four hosts, and the calls per second of each.
HOSTS = {"equal hosts": (1, 0.5), "equal hosts, few calls": (1, 0.1), "a host that takes twice as long": (2, 0.5)}


class Score(NamedTuple):
    """How often a scenario failed the gate, or had a host named."""

    scenario: str
    is_harmless: bool
    alarms: int
    trials: int
    inconclusive: int = 0


def scores(seeds: range) -> Iterator[Score]:
    """Yield the score of every scenario, with one head per seed."""
    pairs = [
        (seeds[(seed + at) % len(seeds)], seed) for seed in seeds for at in range(min(len(seeds), BASELINES_PER_HEAD))
    ]
    for name, (base, head) in {**HARMLESS, **REGRESSIONS}.items():
        results = [compared(releases(base, head, *pair)) for pair in pairs]
        alarms = sum(bool(_GATE.violations(result)) for result in results)
        passed = (result for result in results if not _GATE.violations(result))
        inconclusive = sum(why_inconclusive(result, _GATE) is not None for result in passed)
        yield Score(name, name in HARMLESS, alarms, len(pairs), inconclusive)
    for name, (factor, per_second) in HOSTS.items():
        alarms = sum(names_host(hosts(factor, per_second, str(pair))) for pair in pairs)
        yield Score(name, factor == 1, alarms, len(pairs))


def releases(base: Release, head: Release, base_seed: int, head_seed: int) -> Querier:
    """Return a querier of the releases ``base`` and ``head``."""
    return MemorySources({"a": _stored(base, "base", base_seed), "b": _stored(head, "head", head_seed)}).querier()


def fails(querier: Querier) -> bool:
    """Return whether ``phlare compare --fail-if +2pp`` exits with 1."""
    return bool(_GATE.violations(compared(querier)))


def compared(querier: Querier) -> dict[str, Any]:
    """Return the comparison of the releases ``base`` and ``head``."""
    comparer = PerCallComparer(querier, CallReader(querier, lambda _: None, lambda _: Limits()))
    sides = (Traffic().selection(f'{{version="{version}"}}', (-600, 3000)) for version in ("base", "head"))
    return comparison_document(comparer.compare(*sides, 0.02).value, CPU, 0.02)


def hosts(factor: float, per_second: float, seed: str) -> Querier:
    """Return a querier of a route with a slow tail on four hosts."""
    traffic = Traffic(rng=Random(seed))
    for host in range(4):
        wait_ms = 80 * (1 if host else factor) * traffic.rng.lognormvariate(0, _MACHINE)
        work = Work("ask", 60, wait_ms=wait_ms), Work("retry", 61, wait_ms=10 * wait_ms, chance=0.03)
        serve(traffic, (0, 240), [View("GET /", per_second, work)], host=str(host))
    traffic.profiles = [profile for profile in traffic.profiles if ("__name__", "calls") in profile[0]]
    return traffic.stored()[0]


def names_host(querier: Querier) -> bool:
    """Return whether the route's page says that one host is slower than the others."""
    return read_outlier(querier, Traffic().selection("{}", (0, 240))).value is not None


@lru_cache(maxsize=256)
def _stored(release: Release, version: str, seed: int) -> Head:
    rng = Random(f"{release} {version} {seed}")
    if isinstance(release, Site):
        release.record(traffic := Traffic(rng=rng), version=version)
        return traffic.head()
    if isinstance(release, RecordedScript):
        release.replay(traffic := Traffic(), rng, version=version)
        return traffic.head()
    process = SimulatedProcess((("process", "0"), ("service_name", "shop"), ("version", version)))
    machine = release.factor * rng.lognormvariate(0, _MACHINE)
    for number in range(release.runs):
        speed = machine * rng.lognormvariate(0, 2 * _DRIFT)
        functions = {name: seconds * speed * rng.uniform(0.85, 1.15) for name, seconds in release.cpu_seconds}
        cpu_seconds, wait_seconds = sum(functions.values()), release.wait_seconds * rng.lognormvariate(0, 0.4)
        process.run(20 * number - 7200, cpu_seconds + wait_seconds, cpu_seconds, functions=functions)
    tenant = tenant_of(process)
    tenant.querier()  # stores the uploads
    return tenant.sources.heads["a"]
