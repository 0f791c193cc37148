"""The composition root of tenants' settings, apart from the rest because it is light: the admin's pages are loaded by
every process.
"""

from __future__ import annotations

from functools import partial

import redis
from django.conf import settings

from ingest.adapters.redis.redis_connections import redis_client
from ingest.adapters.redis.redis_copy import RedisCopy
from ingest.adapters.tenants import tenant_records
from ingest.adapters.tenants.tenant_settings import TenantSettings
from ingest.profiles.limits import Limits
from ingest.wiring.once import once

#: A Redis that is away holds up the threads that follow the database for twice as long.
_COPY_TIMEOUT_SECONDS = 1.0


def get_redis_of_copies() -> redis.Redis:
    """Return the client for copies of the database's records."""
    seconds = _COPY_TIMEOUT_SECONDS
    return once(
        "redis_of_copies", lambda: redis_client(settings.REDIS_URL, seconds, seconds, **settings.REDIS_SOCKET_OPTIONS)
    )


def get_limits(tenant: str) -> Limits:
    """Return the limits of a tenant: one look into a dictionary."""
    return get_tenant_settings().limits(tenant)


def _build_tenant_settings() -> TenantSettings:
    copy = None
    if settings.ROLE in ("web", "ingester"):  # the others can do nothing without the database
        copy = RedisCopy(get_redis_of_copies(), "tenant_settings", tenant_records.TenantRecords)
    # Whoever places writes says what the default is: others may still run with the settings of yesterday.
    made = TenantSettings(settings.LIMITS, tenant_records, notes_default=settings.ROLE == "web", copy=copy)
    made.start()
    return made


#: Returns the tenants' settings, kept current by a thread of their own.
get_tenant_settings = partial(once, "tenant_settings", _build_tenant_settings)
