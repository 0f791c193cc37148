"""Feeds the profiler's real decoder and budget from a sampler that has no error but chance, and knows the truth."""

from __future__ import annotations

import marshal
from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from random import Random
from typing import NamedTuple

from phlareweb.agent.decoding import events
from phlareweb.agent.decoding.aggregator import EventAggregator
from phlareweb.agent.decoding.budget import HandlerPlan, StackBudget
from phlareweb.agent.delivery.accumulator import ProfileAccumulator
from phlareweb.agent.delivery.pprof import encode_pprof
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import SamplingSettings
from tests.support.comparing.traffic import Traffic
from tests.support.profiles.event_bytes import event, function, stack

MS, UPLOAD_SECONDS = 10**6, 10
_HANDLER, _FULL_RATE = 1, HandlerPlan(0, 0, 0)
_STORED = ("process_cpu", "wall", "sampling_surplus", "calls", "thread_states")


class Step(NamedTuple):
    """A function that computes or waits in the fraction ``chance`` of the calls."""

    function: str
    ms: float
    is_cpu: bool = False
    chance: float = 1
    worker: int | None = None  #: the only one that runs it
    until_upload: float = float("inf")


class SampledService:
    """One route. :attr:`true_ns` and :attr:`sampled_ns` are by step; a step that computes counts its CPU samples."""

    def __init__(self, steps: Sequence[Step], workers: int, has_budget: bool, rng: Random) -> None:
        self._steps, self._has_budget, self._rng, self._budget = steps, has_budget, rng, StackBudget(UPLOAD_SECONDS)
        settings = SamplingSettings(10 * MS, 100 * MS, has_memory=False)
        self._workers = [EventAggregator(settings, rng.randbytes, self._budget) for _ in range(workers)]
        preamble = event(events.INTERVAL, value=1)
        preamble += b"".join(function(number, step.function) for number, step in enumerate(steps, 1))
        preamble += event(events.DEFINITION, marshal.dumps((("route", "/"), ("method", "GET"))), reference=_HANDLER)
        for worker in self._workers:
            worker.feed(preamble)
        self._calls = self._cycles = 0
        self.true_ns: Counter[Step] = Counter()
        self.sampled_ns: Counter[Step] = Counter()
        self.cpu_ns: Counter[tuple[int, int]] = Counter()  #: by upload and worker
        self.uploads: list[tuple[int, int, ProcessProfile]] = []  #: with their upload and worker

    def serve(self, per_second: float, calls: int) -> SampledService:
        """Serve calls that arrive at random, each in a random worker, and end the workers."""
        arrivals: defaultdict[int, Counter[int]] = defaultdict(Counter)
        seconds = 0.0
        for _ in range(calls):
            seconds += self._rng.expovariate(per_second)
            arrivals[int(seconds / UPLOAD_SECONDS)][self._rng.randrange(len(self._workers))] += 1
        for upload in range(max(arrivals) + 1):
            plan = self._budget.plan() if self._has_budget and arrivals[upload] else None
            for number, count in arrivals[upload].items():
                worker = self._workers[number]
                periods = worker.set_plan(plan).get(_HANDLER, _FULL_RATE)
                log = b"".join(data for _ in range(count) for data in self._call(upload, number, periods))
                worker.feed(log + event(events.INTERVAL, value=(upload + 1) * UPLOAD_SECONDS * 10**9))
                self.uploads += [(upload, number, profile) for profile in worker.drain()]
            self._budget.end_upload()
        for number, worker in enumerate(self._workers):
            worker.flush()
            self.uploads += [(upload + 1, number, profile) for profile in worker.drain()]
        return self

    def store(self, traffic: Traffic, uploads_per_profile: int, **labels: str) -> None:
        """Add the uploads to ``traffic``. Some are summed first, as a query would, because pushes are slow."""
        sums: dict[tuple, ProfileAccumulator] = {}
        for upload, _, profile in self.uploads:
            if profile.schema.name in _STORED:
                key = upload // uploads_per_profile, profile.schema
                sums.setdefault(key, ProfileAccumulator(profile.schema, 1000)).add(profile)
        for (index, schema), total in sums.items():
            start_ns = traffic.start_ms * MS + index * uploads_per_profile * UPLOAD_SECONDS * 10**9
            profile = total.profile._replace(start_ns=start_ns, end_ns=start_ns + UPLOAD_SECONDS * 10**9)
            series = tuple(sorted({"__name__": schema.name, "service_name": "shop", **labels}.items()))
            traffic.profiles.append((series, encode_pprof(profile)))

    def _call(self, upload: int, worker: int, plan: HandlerPlan) -> Iterator[bytes]:
        self._calls += 1
        rng, identity = self._rng, {"thread": 1, "call": self._calls, "call_labels": _HANDLER}
        periods = {events.CPU: 10 * MS, events.WALL: (100 if self._has_budget else 50) * MS}
        thinned = {events.CPU: plan.cpu_period_ns, events.WALL: plan.wall_period_ns}
        due = {kind: period * rng.random() for kind, period in periods.items()}
        age_ns = cpu_ns = 0
        for number, step in enumerate(self._steps, 1):
            if rng.random() >= step.chance or step.worker not in (None, worker) or upload >= step.until_upload:
                continue
            time_ns = round(step.ms * MS * rng.uniform(0.5, 1.5))
            for kind in (events.CPU, events.WALL) if step.is_cpu else (events.WALL,):
                while due[kind] < time_ns:
                    weight_ns = max(periods[kind], thinned[kind] * (age_ns + due[kind] <= plan.slow_after_ns))
                    due[kind] += periods[kind]
                    if rng.random() * weight_ns < periods[kind]:
                        self.sampled_ns[step] += weight_ns * (step.is_cpu == (kind == events.CPU))
                        yield event(kind, stack(number), **identity, **self._sample(kind, step, weight_ns))
                due[kind] -= time_ns
            self.true_ns[step] += time_ns
            age_ns, cpu_ns = age_ns + time_ns, cpu_ns + time_ns * step.is_cpu
        self.cpu_ns[upload, worker] += cpu_ns
        yield event(events.CALL, **identity, value=age_ns, weight=cpu_ns)

    def _sample(self, kind: int, step: Step, weight_ns: int) -> dict[str, int]:
        if kind == events.CPU:
            return {"weight": weight_ns, "reference": self._calls}
        self._cycles += 1
        return {"value": weight_ns, "weight": 1, "reference": self._cycles, "detail": step.is_cpu << 1}
