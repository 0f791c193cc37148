"""Waits until the home page lists a service."""

from __future__ import annotations

import json

from tests.support.cluster.cluster import Cluster


def is_listed(cluster: Cluster, text: str) -> bool:
    return any(text in one["text"] for one in json.loads(cluster.request("GET", "/api/v1/attention")[1])["findings"])
