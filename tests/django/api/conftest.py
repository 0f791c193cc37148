"""The endpoints with an in-memory database."""

from __future__ import annotations

from tests.support.site.api_site import (
    Site,  # noqa: F401
    site,  # noqa: F401
)
