"""The time zone of all pages: UTC, unless the user has switched to the browser's zone.

The choice is a cookie, because both the server and ``time_zone.js`` format times. The API always uses UTC.

Pages use UTC until the user switches, by a cookie; otherwise the first page would mix two zones.
"""

from collections.abc import Callable
from functools import cache
from typing import Final
from zoneinfo import available_timezones

from django.http import HttpRequest, HttpResponse
from django.utils import timezone

COOKIE: Final = "phlare_time_zone"


class TimeZoneMiddleware:
    """Activates the user's time zone while a page is rendered. An unknown zone is ignored."""

    def __init__(self, get_response: Callable[[HttpRequest], HttpResponse]) -> None:
        self._get_response = get_response

    def __call__(self, request: HttpRequest) -> HttpResponse:
        """Handle the request in the user's time zone."""
        name = _requested_zone(request)
        if not name or name not in _zone_names():
            return self._get_response(request)
        with timezone.override(name):
            return self._get_response(request)


def _requested_zone(request: HttpRequest) -> str:
    if request.path_info.startswith("/api/"):
        return ""
    chosen = request.COOKIES.get(COOKIE, "")
    is_admin_form = request.method == "POST" and request.path_info.startswith("/admin/")
    return str(request.POST.get("time_zone", chosen) if is_admin_form else chosen)


@cache
def _zone_names() -> frozenset[str]:
    """Return the IANA time zone names, except for two entries of the zone database that browsers reject."""
    return frozenset(available_timezones() - {"localtime", "Factory"})
