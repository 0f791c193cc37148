"""Finds and deletes the Redis keys of one tenant. The functions raise redis.RedisError."""

from itertools import batched

import redis

from ingest.adapters.redis import keys

_SCAN_COUNT = 1000


def keys_of_tenant(client: redis.Redis, tenant: str) -> list[bytes]:
    """Return a tenant's keys. Each is one of these stems, or continues one after a colon, which no id contains."""
    stems = {
        keys.turns_key(tenant),
        keys.inbox_keys(tenant)[0],
        keys.rate_key(tenant),
        keys.series_key(tenant),
        keys.write_times_key(tenant),
        keys.totals_key(tenant, "").removesuffix(":"),
        keys.upload_key(tenant, "").removesuffix(":"),
        keys.counter_readings_key(tenant),
        keys.replica_key(tenant),
        f"{keys.RECEIVER_PREFIX}added:{tenant}",
    }
    prefixes = tuple(f"{stem}:".encode() for stem in stems)
    pattern = "*:" + tenant.replace("*", "\\*") + "*"
    return sorted({key for key in client.scan_iter(pattern, _SCAN_COUNT) if (key + b":").startswith(prefixes)})


def delete_keys_of_tenant(client: redis.Redis, tenant: str) -> None:
    client.zrem(keys.INBOXES_KEY, tenant)
    found = keys_of_tenant(client, tenant)
    for batch in batched(found, _SCAN_COUNT, strict=False):
        client.unlink(*batch)
