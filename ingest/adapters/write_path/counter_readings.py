"""The last readings of some OTLP counters. They are in Redis, because each sender may reach another web process."""

from __future__ import annotations

import struct
from collections.abc import Sequence

import redis

from ingest.adapters.redis.keys import counter_readings_key
from ingest.metrics.otlp.collisions import CounterReading

#: Readings per tenant. Series that share a slot replace each other's reading.
_SLOTS = 4096
_TTL_SECONDS = 900
_READING = struct.Struct("<qqqd")


class RedisCounterReadings:
    """Stores the last reading of each series. Thread-safe."""

    def __init__(self, client: redis.Redis) -> None:
        self._client = client

    def exchange(self, tenant: str, readings: Sequence[CounterReading]) -> list[tuple[CounterReading, CounterReading]]:
        """Store the readings. Return each one that replaced another with that other one; none if Redis is down."""
        key = counter_readings_key(tenant)
        try:
            with self._client.pipeline() as transaction:
                for reading in readings:
                    transaction.hget(key, str(reading.series % _SLOTS))
                    transaction.hset(key, mapping={reading.series % _SLOTS: _READING.pack(*reading)})
                transaction.expire(key, _TTL_SECONDS)
                replaced = transaction.execute()[:-1:2]
        except redis.RedisError:
            return []
        return [
            (reading, CounterReading(*_READING.unpack(old)))
            for reading, old in zip(readings, replaced, strict=True)
            if old
        ]
