"""Wires up the storage of UI settings and ad-hoc profile uploads."""

from __future__ import annotations

import time

from ulid import ULID

from ingest.adapters.tenants.orm_adhoc import OrmAdHocProfiles
from ingest.adapters.tenants.orm_page_settings import OrmPageSettings
from ingest.wiring.once import once


def get_page_settings() -> OrmPageSettings:
    """Return the store of per-tenant UI settings."""
    return once("page_settings", OrmPageSettings)


def get_adhoc_profiles() -> OrmAdHocProfiles:
    """Return the store of ad-hoc profile uploads."""
    return once("adhoc_profiles", lambda: OrmAdHocProfiles(lambda: time.time_ns() // 1_000_000, lambda: str(ULID())))
