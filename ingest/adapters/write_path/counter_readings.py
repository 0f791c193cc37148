"""The last readings of some OTLP counters. They are in Redis, because each sender may reach another web process."""

import struct
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import cast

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

    def last_readings(self, tenant: str, series: Iterable[int]) -> list[CounterReading]:
        """Return the readings in the slots of ``series``, which is not empty. There are none if Redis is down."""
        slots = list({str(number % _SLOTS) for number in series})
        try:
            packed = cast("list[bytes | None]", self._client.hmget(counter_readings_key(tenant), slots))
        except redis.RedisError:
            return []
        return [CounterReading(*_READING.unpack(reading)) for reading in packed if reading]

    def record(self, tenant: str, readings: Sequence[CounterReading]) -> None:
        """Store the readings, unless Redis is down."""
        if not readings:
            return
        key = counter_readings_key(tenant)
        with suppress(redis.RedisError), self._client.pipeline() as transaction:
            transaction.hset(key, mapping={reading.series % _SLOTS: _READING.pack(*reading) for reading in readings})
            transaction.expire(key, _TTL_SECONDS)
            transaction.execute()
