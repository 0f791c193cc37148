"""Queries a cluster for what one tenant has sent over OTLP."""

from __future__ import annotations

import json
from dataclasses import dataclass
from typing import Any

from tests.support.cluster.cluster import Cluster

_ALL_TIME_MS = {"start": 1, "end": 4_102_444_800_000}


@dataclass(frozen=True)
class Asked:
    """The cluster as one tenant sees it."""

    cluster: Cluster
    tenant: str

    def ask(self, method: str, request: dict[str, Any]) -> dict[str, Any]:
        """Query the whole time range by Connect with JSON."""
        status, body, _ = self.cluster.request(
            "POST",
            f"/querier.v1.QuerierService/{method}",
            json.dumps({**_ALL_TIME_MS, **request}).encode(),
            {"Content-Type": "application/json", "X-Scope-OrgID": self.tenant},
        )
        assert status == 200, body[:2000]
        document: dict[str, Any] = json.loads(body)
        return document

    def values(self, label: str) -> set[str]:
        """Return the values of a label."""
        return set(self.ask("LabelValues", {"name": label}).get("names", []))

    def totals(self, profile_type: str, selector: str = "{}") -> dict[str, int]:
        """Return the total of each name in the flame graph. The overall total is under ``total``."""
        request = {"profileTypeID": profile_type, "labelSelector": selector, "maxNodes": 100_000}
        graph = self.ask("SelectMergeStacktraces", request).get("flamegraph", {})
        names, totals = graph.get("names", []), dict[str, int]()
        for level in graph.get("levels", []):
            values = [int(value) for value in level["values"]]
            for total, name in zip(values[1::4], values[3::4], strict=True):
                totals[names[name]] = totals.get(names[name], 0) + total
        return totals
