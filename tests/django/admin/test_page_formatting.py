"""The admin rounds sizes, leaves ids unchanged, and says on each form when a change takes effect."""

import re

import pytest
from django.contrib.auth.models import User
from django.utils.html import strip_tags

from ingest.adapters.tenants.tenant_records import save_tenant
from ingest.models import Tenant
from phlareweb.common.text.units import quantity
from tests.support.site.admin_site import Admin


@pytest.mark.parametrize(
    ("size", "shown"),
    [
        (0, "0 B"),
        (1023, "1023 B"),
        (1024, "1 KiB"),
        (217_236, "212 KiB"),
        (1023 << 10, "1023 KiB"),
        (25 << 20, "25 MiB"),
        (1_350_000_000, "1.26 GiB"),
        (3 << 50, "3072 TiB"),
    ],
)
def test_sizes_have_three_digits_and_their_unit(size: int, shown: str) -> None:
    assert quantity(size, "bytes") == shown


@pytest.mark.parametrize(
    ("path", "when"),
    [
        ("/admin/ingest/tenant/", "within seconds"),
        ("/admin/ingest/tenant/add/", "within seconds"),
        ("/admin/ingest/apitoken/", "within seconds"),
        ("/admin/ingest/apitoken/add/", "within seconds"),
        ("/admin/ingest/membership/", "next request"),
        ("/admin/auth/user/", "next request"),
        ("/admin/auth/group/", "next request"),
    ],
)
def test_edit_pages_say_when_changes_take_effect(site: Admin, path: str, when: str) -> None:
    (note,) = re.findall(r'<p class="admin-effect">(.*?)</p>', site.text(path), re.DOTALL)
    assert when in note


@pytest.mark.parametrize("path", ["/admin/ingest/auditentry/", "/admin/ingest/blockrecord/"])
def test_read_only_pages_have_no_notice_about_taking_effect(site: Admin, path: str) -> None:
    assert "admin-effect" not in site.text(path)


def test_an_id_in_the_breadcrumbs_keeps_its_case(site: Admin) -> None:
    tenant = Tenant(name="lower-CASE")
    save_tenant(tenant, "ada")
    head = site.text(f"/admin/ingest/tenant/{tenant.pk}/change/").split("<h1", 1)[1].split("</h1>", 1)[0]
    words = re.sub(r"<span class=\"material.*?</span>", " ", head).split(">", 1)[1]
    assert strip_tags(words).split() == ["Database", "Tenants", "lower-CASE"]


def test_deleting_a_tenant_lists_the_data_that_remains(site: Admin) -> None:
    text = site.text(f"/admin/ingest/tenant/{site.tenant.pk}/delete/")
    (note,) = re.findall(r'<p class="admin-effect">(.*?)</p>', text, re.DOTALL)
    assert "Tokens and roles are kept" in note
    assert "No profiles are deleted" in text


def test_no_page_links_to_a_history_that_omits_command_changes(site: Admin) -> None:
    paths = [f"/admin/ingest/tenant/{site.tenant.pk}/change/", f"/admin/ingest/blockrecord/{site.block.pk}/change/"]
    assert [path for path in paths if "/history/" in site.text(path)] == []
    assert f"tenantchange/?tenant={site.tenant.name}" in site.text(paths[0])


def test_the_user_form_has_only_fields_that_have_an_effect(site: Admin) -> None:
    text = site.text(f"/admin/auth/user/{User.objects.get(username='member').pk}/change/")
    assert 'name="email"' not in text
    assert 'name="first_name"' in text
    assert "Can view block" in text
    assert "| Can view block" not in strip_tags(text)
