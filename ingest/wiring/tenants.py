"""Wires up tenant settings. This module has few imports, because every process loads it through the admin."""

import redis
from django.conf import settings

from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_copy import RedisCopy
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.profiles.limits import Limits
from ingest.wiring.singleton import singleton

#: If Redis is unavailable, the polling threads block for twice this long.
_COPY_TIMEOUT_SECONDS = 1.0


@singleton
def get_redis_of_copies() -> redis.Redis:
    """Return the client for the Redis copies of API tokens and tenant settings, which originate in the database."""
    seconds = _COPY_TIMEOUT_SECONDS
    return redis_client(settings.REDIS_URL, seconds, seconds, **settings.REDIS_SOCKET_OPTIONS)


def get_limits(tenant: str) -> Limits:
    """Return a tenant's limits from the in-memory cache."""
    return get_tenant_settings().limits(tenant)


@singleton
def get_tenant_settings() -> TenantSettings:
    """Return the cache of tenant settings, which a background thread refreshes."""
    copy = None
    if settings.ROLE in ("web", "ingester"):  # other roles cannot work without the database anyway
        copy = RedisCopy(get_redis_of_copies(), "tenant_settings", tenant_records.TenantRecords)
    # Only web processes record the default shard size, because they route the writes. Other processes may still be
    # running with an older default.
    made = TenantSettings(settings.LIMITS, tenant_records, notes_default=settings.ROLE == "web", copy=copy)
    made.start()
    return made
