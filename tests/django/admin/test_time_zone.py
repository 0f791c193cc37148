"""The admin shows and reads times in the user's time zone."""

from datetime import UTC, datetime

import pytest

from ingest.models import ApiToken
from ingest.ui.time_zone import COOKIE
from tests.support.site.admin_site import Admin


@pytest.mark.parametrize("path", ["/admin/", "/admin/ingest/blockrecord/"])
@pytest.mark.parametrize(("zone", "newest"), [("UTC", "2023-11-14 23:13:20"), ("Asia/Tokyo", "2023-11-15 08:13:20")])
def test_times_are_shown_in_the_time_zone_of_the_cookie(site: Admin, path: str, zone: str, newest: str) -> None:
    site.superuser.cookies[COOKIE] = zone
    page = site.text(path)
    assert f"disabled>{zone}</button>" in page
    assert newest in page
    assert ("UTC" in page) == (zone == "UTC")


@pytest.mark.parametrize(("typed", "hour"), [("12:00", 3), ("12:00Z", 12), ("12:00+01:00", 11)])
def test_a_form_is_parsed_in_the_time_zone_it_was_rendered_in(site: Admin, typed: str, hour: int) -> None:
    site.superuser.cookies[COOKIE] = "Asia/Tokyo"
    assert 'name="time_zone" value="Asia/Tokyo"' in site.text("/admin/ingest/apitoken/add/")
    site.superuser.cookies[COOKIE] = "UTC"  # switched in another tab
    form = {"name": "new", "tenant": "ours", "can_push": "on", "expires_at_0": "2099-01-01", "expires_at_1": typed}
    site.superuser.post("/admin/ingest/apitoken/add/", form | {"time_zone": "Asia/Tokyo"})
    assert ApiToken.objects.get(name="new").expires_at == datetime(2099, 1, 1, hour, tzinfo=UTC)
