"""Pushes profiles of calls to a deployment in this process, and queries them."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from ingest.profiles.stacks.columns import Labels
from phlareweb.common.proto import push_pb2
from tests.support.model.in_process import InProcessDeployment
from tests.support.model.workload import DAY_MS, HOUR_MS

START_MS = 20_000 * DAY_MS


def push(deployment: InProcessDeployment, profiles: Sequence[tuple[Labels, bytes]]) -> None:
    request = push_pb2.PushRequest()
    for labels, data in profiles:
        pairs = [{"name": name, "value": value} for name, value in labels]
        request.series.add(labels=pairs).samples.add(raw_profile=data)
    deployment.push(request.SerializeToString())


def get(deployment: InProcessDeployment, path: str, **parameters: object) -> Any:
    return json.loads(deployment.get(f"/api/v1/{path}", {"from": START_MS, "until": START_MS + HOUR_MS, **parameters}))
