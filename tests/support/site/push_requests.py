"""Builds push requests of the Connect protocol."""

from __future__ import annotations

from phlareweb.common.proto import push_pb2

PUSH = "push.v1.PusherService/Push"
LABELS = {"__name__": "process_cpu", "service_name": "web"}


def push_request(*profiles: bytes, labels: dict[str, str] = LABELS) -> push_pb2.PushRequest:
    request = push_pb2.PushRequest()
    series = request.series.add()
    for name, value in labels.items():
        series.labels.add(name=name, value=value)
    for raw in profiles:
        series.samples.add(raw_profile=raw)
    return request
