"""The admin's tenant form: human-readable values, their defaults, and the effective values."""

import re
from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from html import unescape

import pytest
from django.test import Client

from ingest.models import Tenant, TenantChange
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE
from tests.support.singletons import override
from tests.support.site.fakes import default_settings
from tests.support.site.page_text import html_of

pytestmark = pytest.mark.django_db

ADD = "/admin/ingest/tenant/add/"
CONFIRMED = {"confirmed": "yes"}  #: that the tenant is new


@pytest.fixture
def page(admin_client: Client) -> Iterator[Client]:
    with override(tenant_settings=default_settings()):
        yield admin_client


def row_of(text: str, limit: str) -> list[str]:
    """Return the cells of a limit in the table of effective values."""
    [row] = re.findall(rf'data-limit="{limit}">(.*?)</tr>', text, re.DOTALL)
    return [re.sub("<[^>]+>", " ", cell).strip() for cell in re.findall(r"<t[hd][^>]*>(.*?)</t[hd]>", row, re.DOTALL)]


def change(tenant: Tenant) -> str:
    return f"/admin/ingest/tenant/{tenant.pk}/change/"


def test_the_form_has_every_limit_with_its_meaning_and_default(page: Client) -> None:
    text = unescape(html_of(page.get(ADD).content))
    for info in LIMIT_TABLE:
        assert f'name="{info.column}"' in text
        assert info.meaning in text
    assert "Default: 16MiB." in text
    assert "Default: 1h." in text


def test_values_are_entered_and_shown_in_human_readable_form(page: Client) -> None:
    values = {"name": "team-a", "max_profile_size_bytes": "8MiB", "reject_older_than": "1d"}
    assert page.post(ADD, values | CONFIRMED).status_code == 302
    tenant = Tenant.objects.get(name="team-a")
    assert (tenant.max_profile_size_bytes, tenant.reject_older_than) == (8 << 20, timedelta(days=1))
    assert tenant.max_label_name_length is None
    text = html_of(page.get(change(tenant)).content)
    assert 'value="8MiB"' in text
    assert 'value="1d"' in text
    # The effective values are those of this process, which has not yet polled the change.
    assert row_of(text, "max_profile_size_bytes")[:4] == ["Max profile size", "16MiB", "8MiB", "16MiB"]
    assert "admin" in row_of(text, "max_profile_size_bytes")[5]
    assert "max_profile_size_bytes=8MiB, reject_older_than=1d" in html_of(page.get("/admin/ingest/tenant/").content)


def test_the_limits_page_links_authorized_users_to_the_tenant_form(page: Client) -> None:
    [of] = re.findall(r'data-change="([^"]+)"', html_of(page.get("/limits").content))
    new = page.get(of.replace("TENANT", "team-a"))
    assert new["Location"] == f"{ADD}?name=team-a"
    assert 'value="team-a"' in html_of(page.get(new["Location"]).content)
    tenant = Tenant.objects.create(name="team-a")
    assert page.get(of.replace("TENANT", "team-a"))["Location"] == change(tenant)
    assert "data-change" not in html_of(Client().get("/limits").content)


def test_only_changed_settings_are_in_the_history(page: Client) -> None:
    page.post(ADD, {"name": "team-a", "max_profile_size_bytes": "8MiB", "reject_older_than": "1d"} | CONFIRMED)
    tenant = Tenant.objects.get(name="team-a")
    page.post(change(tenant), {"name": "team-a", "max_profile_size_bytes": "8192KiB", "reject_older_than": ""})
    assert list(TenantChange.objects.order_by("id").values_list("setting", "value")) == [
        ("max_profile_size_bytes", 8 << 20),
        ("reject_older_than", 86_400 * 10**9),
        ("reject_older_than", None),
    ]


@pytest.mark.parametrize(
    ("values", "words"),
    [
        ({"max_profile_size_bytes": "big"}, "is not a size"),
        ({"max_label_names_per_series": "1"}, "Must be from 2 to"),
        ({"reject_older_than": "9999d"}, "Must be from 0s to 366d"),
        ({"ingestion_tenant_shard_size": "2"}, "smaller than the replication factor"),
        ({"max_profile_size_bytes": "1GiB"}, "would not fit into a request"),
    ],
)
def test_an_invalid_limit_is_rejected_with_a_message(page: Client, values: dict[str, str], words: str) -> None:
    response = page.post(ADD, {"name": "team-a", **values})
    assert response.status_code == 200
    assert words in html_of(response.content)
    assert not Tenant.objects.exists()


def test_a_setting_with_few_values_is_a_select_field(page: Client) -> None:
    form = {"name": "team-a", "ingestion_relabeling_default_rules_position": "last"}
    assert '<option value="disabled">' in html_of(page.get(ADD).content)
    assert page.post(ADD, form | CONFIRMED).status_code == 302
    assert Tenant.objects.get(name="team-a").ingestion_relabeling_default_rules_position == "last"


def test_the_form_shows_the_origin_of_a_default_and_when_a_change_applies(page: Client, settings) -> None:  # type: ignore[no-untyped-def]
    settings.LIMITS = replace(settings.LIMITS, max_label_name_length=77)
    page.post(ADD, {"name": "team-a", "ingestion_tenant_shard_size": "6"} | CONFIRMED)
    text = html_of(page.get(change(Tenant.objects.get(name="team-a"))).content)
    assert row_of(text, "max_label_name_length")[1].split() == ["77", "PHLARE_LIMIT_MAX_LABEL_NAME_LENGTH"]
    assert "PHLARE" not in row_of(text, "max_label_value_length")[1]
    effective = TenantChange.objects.get(setting="ingestion_tenant_shard_size").effective_at
    assert f"{effective:%Y-%m-%d %H:%M:%S}" in row_of(text, "ingestion_tenant_shard_size")[5]
