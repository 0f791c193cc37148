"""Checks that the samples of recorded OTLP requests can be queried."""

from __future__ import annotations

from tests.support.clients.otlp_tenant import Asked
from tests.support.waiting import wait_for

CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
OFF_CPU = "off_cpu:off_cpu:nanoseconds::"
EVENTS = "events:events:count::"


def assert_all_came_back(session: Asked) -> None:
    wait_for(lambda: bool(session.values("service_name")), "the service is known")
    assert session.values("service_name") == {"shop"}
    assert session.values("region") == {"eu-west"}
    assert session.values("thread.name") == {"worker", "idle"}
    assert session.values("__profile_type__") == {CPU, OFF_CPU, EVENTS}
    assert session.totals(CPU) == {"total": 200_000_000, "checkout": 200_000_000, "price": 200_000_000}
    assert session.totals(OFF_CPU) == {"total": 608, "checkout": 608, "wait": 608}
    assert session.totals(OFF_CPU, '{"thread.name"="idle"}') == {"total": 304, "checkout": 304, "wait": 304}
    assert session.totals(EVENTS) == {"total": 7, "checkout": 7, "wait": 7}
