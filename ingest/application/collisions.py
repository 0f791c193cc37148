"""Checks OTLP counters for senders that share a series."""

from collections.abc import Mapping

from ingest.adapters.write_path.counter_readings import RedisCounterReadings
from ingest.metrics.otlp.collisions import CounterReading, arbitrate
from ingest.wiring.processes import get_redis
from ingest.wiring.singleton import singleton


def colliding_resources(tenant: str, by_resource: Mapping[int, Mapping[CounterReading, str]]) -> dict[int, str]:
    """Return the resources of a request that write to another sender's series, each with the name of such a series."""
    if not by_resource:
        return {}
    store = _get_counter_readings()
    series = {reading.series for readings in by_resource.values() for reading in readings}
    rejected, accepted = arbitrate(by_resource, store.last_readings(tenant, series))
    store.record(tenant, accepted)
    return rejected


@singleton
def _get_counter_readings() -> RedisCounterReadings:
    return RedisCounterReadings(get_redis())
