"""The endpoints with an in-memory database."""

from tests.support.site.api_site import site

__all__ = ["site"]
