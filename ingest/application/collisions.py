"""Checks OTLP counters for senders that share a series."""

from __future__ import annotations

from collections.abc import Mapping

from ingest.adapters.write_path.counter_readings import RedisCounterReadings
from ingest.metrics.otlp.collisions import CounterReading, collide
from ingest.wiring.processes import get_redis
from ingest.wiring.singleton import singleton


def shared_series(tenant: str, readings: Mapping[CounterReading, str]) -> str:
    """Return the name of a series that another sender writes to as well, or "". ``readings`` has the series' names."""
    if not readings:
        return ""
    stored = _get_counter_readings()
    return next((readings[new] for new, old in stored.exchange(tenant, list(readings)) if collide(new, old)), "")


@singleton
def _get_counter_readings() -> RedisCounterReadings:
    return RedisCounterReadings(get_redis())
