"""Wires up the storage of UI settings and ad-hoc profile uploads."""

from ulid import ULID

from ingest.adapters.tenants.orm_adhoc import OrmAdHocProfiles
from ingest.adapters.tenants.orm_page_settings import OrmPageSettings
from ingest.clock import unix_ms
from ingest.wiring.singleton import singleton


@singleton
def get_page_settings() -> OrmPageSettings:
    """Return the store of per-tenant UI settings."""
    return OrmPageSettings()


@singleton
def get_adhoc_profiles() -> OrmAdHocProfiles:
    """Return the store of ad-hoc profile uploads."""
    return OrmAdHocProfiles(unix_ms, lambda: str(ULID()))
