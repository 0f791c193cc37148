"""Pushes countable profiles to an in-process deployment, and knows which of them a query must return."""

from __future__ import annotations

import itertools
import json
from collections import Counter

from ingest.wiring import compaction
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment
from tests.support.model.reference import Condition, Query
from tests.support.model.workload import CPU, DAY_MS, HOUR_MS, SERVICES, Profile, Sample, push_request

START_MS = 20_000 * DAY_MS
END_MS = START_MS + 2 * HOUR_MS - 1
#: By then, both hours are due for compaction and for sums.
NOW_MS = START_MS + 12 * HOUR_MS
EVERYTHING = {"query": CPU + "{}", "from": START_MS, "until": END_MS + 1}


class Ledger:
    """Each pod sends two profiles with a value of 1, in a function of the pod's name. All pods overlap in time."""

    def __init__(self, deployment: InProcessDeployment) -> None:
        self.deployment = deployment
        self.expected: dict[str, int] = {}
        self._numbers = itertools.count()

    def upload(self, service: str = SERVICES[0], pods: int = 3) -> None:
        """Push the profiles of new pods, and leave them only in the bucket."""
        for number in itertools.islice(self._numbers, pods):
            pod = f"pod{number}"
            labels, samples = {"service_name": service, "pod": pod}, (Sample(("main", pod), (1,)),)
            times_ms = START_MS + number, START_MS + HOUR_MS // 2 + number
            self.deployment.push(push_request(Profile(labels, (CPU,), at_ms, 1000, samples) for at_ms in times_ms))
            self.expected[pod] = len(times_ms)
        for ingester in INGESTERS:
            self.deployment.flush(ingester, evict=True)

    def delete(self) -> None:
        """Delete the oldest pod."""
        pod = next(iter(self.expected))
        self.deployment.delete(Query("", (Condition("pod", "=", pod),), START_MS, END_MS))
        del self.expected[pod]

    def compact(self) -> None:
        self.deployment.compact()
        self.deployment.wait_until_due(END_MS)
        compaction.get_sum_maintenance().run()

    def counts(self, selector: str = "{}") -> dict[str, int]:
        """Return the number of profiles of each pod. Sums are read where they are up to date."""
        parameters = {**EVERYTHING, "query": CPU + selector, "format": "collapsed"}
        counts = Counter[str]()
        for line in self.deployment.get("/api/v1/export", parameters).decode().splitlines():
            pod, value = line.removeprefix("main;").split()
            counts[pod] += int(value)
        return dict(counts)

    def rolled_up(self) -> int:
        """Return the number of profiles according to the roll-ups."""
        history = json.loads(self.deployment.get("/api/v1/history", {**EVERYTHING, "function": "main", "step": "1h"}))
        return sum(point["total_value"] for line in history["series"] for point in line["points"])
