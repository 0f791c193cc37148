"""The retention period in the admin: previewed without being saved, rejected when too short, and audited when saved."""

import re
import time
from dataclasses import replace
from datetime import timedelta
from html import unescape

import pytest
from django.conf import settings
from django.core.management import call_command
from django.core.management.base import CommandError
from django.test import override_settings

from ingest.models import AuditEntry, BlockRecord, MetricBlockRecord, Tenant, TenantChange
from tests.support.site.admin_site import Admin, make_block, staff_with
from tests.support.site.page_text import html_of

DAY_MS = 86_400_000


@pytest.fixture
def site_with_blocks(site: Admin) -> Admin:
    """In addition to the block from 2023: a block from an hour ago, and a block of another tenant."""
    now_ms = time.time_ns() // 10**6
    young = make_block("01KATEST0000000000000000BB", size_bytes=1024)
    BlockRecord.objects.filter(pk=young.pk).update(
        min_time_ns=(now_ms - DAY_MS) * 10**6, max_time_ns=(now_ms - DAY_MS // 24) * 10**6
    )
    make_block("01KATEST0000000000000000CC", tenant="theirs", size_bytes=1 << 30)
    return site


def preview(site: Admin, period: str) -> str:
    response = site.superuser.post(f"/admin/ingest/tenant/{site.tenant.pk}/preview-retention/", {"period": period})
    assert response.status_code == 200
    return unescape(html_of(response.content))


def result(page: str) -> list[str]:
    """Return a preview's messages: one per group of blocks, deleted blocks first."""
    return re.findall(r"<li>(.*?)</li>", page.partition('<ul id="result">')[2].partition("</ul>")[0])


def deletes(page: str) -> bool:
    """Whether a preview says that blocks are deleted."""
    (outcome,) = re.findall(r'data-outcome="(\w+)"', page)
    return {"deletes": True, "keeps": False}[outcome]


def test_the_preview_counts_deleted_and_retained_blocks(site_with_blocks: Admin) -> None:
    page = preview(site_with_blocks, "30d")
    assert deletes(page)
    deleted, stored = result(page)
    assert "1 block of 2 KiB" in deleted
    assert "1 block of 1 KiB" in stored
    times = re.findall(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d", deleted)
    assert {"2023-11-14 22:13:20", "2023-11-14 23:13:20"} < set(times), "the range of the profiles"
    (deleted_at,) = set(times) - {"2023-11-14 22:13:20", "2023-11-14 23:13:20"}
    waits = time.mktime(time.strptime(deleted_at, "%Y-%m-%d %H:%M:%S")) - time.mktime(time.gmtime())
    assert 43_200 - 300 < waits <= 43_200


@pytest.mark.parametrize("period", ["0", "", "3000d"])
def test_the_preview_says_when_nothing_would_be_deleted(site_with_blocks: Admin, period: str) -> None:
    page = preview(site_with_blocks, period)
    assert not deletes(page)
    (stored,) = result(page)
    assert "2 blocks of 3 KiB" in stored


def test_already_hidden_blocks_are_reported_with_their_time(site_with_blocks: Admin) -> None:
    since_ms = time.time_ns() // 10**6 - 60_000
    BlockRecord.objects.filter(pk=site_with_blocks.block.pk).update(state="marked", state_since_ms=since_ms)
    page = preview(site_with_blocks, "30d")
    assert deletes(page)
    assert "1 block of 2 KiB" in result(page)[0]
    page = preview(site_with_blocks, "0")
    assert not deletes(page)
    restored, stored = result(page)
    assert "1 block of 2 KiB" in restored
    assert "1 block of 1 KiB" in stored


@pytest.mark.parametrize(
    ("period", "words"),
    [
        ("1h", "Profiles would be deleted before they are uploaded to the bucket"),
        ("soon", "is not a duration"),
        ("4000d", "Must be from 0s to 3660d"),
    ],
)
def test_an_invalid_period_is_not_previewed(site_with_blocks: Admin, period: str, words: str) -> None:
    page = preview(site_with_blocks, period)
    assert words in page
    assert 'id="result"' not in page
    saved = site_with_blocks.superuser.post(
        f"/admin/ingest/tenant/{site_with_blocks.tenant.pk}/change/",
        {"name": "ours", "compactor_blocks_retention_period": period},
    )
    assert words in unescape(html_of(saved.content))
    assert Tenant.objects.get(name="ours").compactor_blocks_retention_period is None


def test_a_preview_saves_and_hides_nothing(site_with_blocks: Admin) -> None:
    before = (TenantChange.objects.count(), AuditEntry.objects.count())
    preview(site_with_blocks, "30d")
    assert Tenant.objects.get(name="ours").compactor_blocks_retention_period is None
    assert (TenantChange.objects.count(), AuditEntry.objects.count()) == before
    assert set(BlockRecord.objects.values_list("state", flat=True)) == {"kept"}


def test_saving_a_period_reports_the_deletions_and_is_in_history_and_audit_log(site_with_blocks: Admin) -> None:
    address = f"/admin/ingest/tenant/{site_with_blocks.tenant.pk}/change/"
    form = {"name": "ours", "max_profile_size_bytes": "8MiB", "compactor_blocks_retention_period": "30d"}
    saved = site_with_blocks.superuser.post(address, {**form, "confirmed": "yes"}, follow=True)
    assert any("1 block of 2 KiB" in str(message) for message in saved.context["messages"])
    assert Tenant.objects.get(name="ours").compactor_blocks_retention_period == timedelta(days=30)
    assert TenantChange.objects.latest("id").setting == "compactor_blocks_retention_period"
    assert AuditEntry.objects.latest("id").action == "change-setting"
    again = site_with_blocks.superuser.post(address, form, follow=True)
    assert not any("1 block" in str(message) for message in again.context["messages"])


def test_a_preview_needs_the_permission_to_view_tenants(site_with_blocks: Admin) -> None:
    address = f"/admin/ingest/tenant/{site_with_blocks.tenant.pk}/preview-retention/"
    responses = {
        "viewer": staff_with("viewer", "view_tenant").post(address, {"period": "30d"}).status_code,
        "staff": site_with_blocks.staff.post(address, {"period": "30d"}).status_code,
        "member": site_with_blocks.member.post(address, {"period": "30d"}).status_code,
        "stranger": site_with_blocks.stranger.post(address, {"period": "30d"}).status_code,
    }
    assert responses == {"viewer": 200, "staff": 403, "member": 302, "stranger": 302}
    assert site_with_blocks.superuser.get("/admin/ingest/tenant/9999/preview-retention/").status_code == 302


@pytest.mark.parametrize(
    ("state", "words"),
    [
        ("kept", "stored"),
        ("marked", "2026-11-20 12:00:00"),
        ("deleting", "deleting"),
        ("gone", "2026-11-20 00:00:00"),
    ],
)
def test_the_block_list_marks_blocks_pending_deletion(site: Admin, state: str, words: str) -> None:
    BlockRecord.objects.update(state=state, state_since_ms=1_795_132_800_000)
    assert words in site.text(f"/admin/ingest/blockrecord/?state={state}")
    assert words in site.text(f"/admin/ingest/blockrecord/{site.block.pk}/change/")
    other = "kept" if state == "gone" else "gone"
    assert site.block.ulid not in site.text(f"/admin/ingest/blockrecord/?state={other}")


def test_deleted_blocks_are_not_counted_as_stored(site: Admin) -> None:
    assert ">2 KiB</a>" in site.text("/admin/ingest/tenant/")
    BlockRecord.objects.update(state="gone")
    assert ">0 B</a>" in site.text("/admin/ingest/tenant/")


def test_metric_blocks_are_previewed_along_with_profile_blocks(site_with_blocks: Admin) -> None:
    block = {"tenant": "ours", "prefix": "ours/metrics", "size_bytes": 3072, "min_time_ns": 0, "max_time_ns": 10**18}
    MetricBlockRecord.objects.create(ulid="01KATEST0000000000000000MM", **block)
    BlockRecord.objects.filter(tenant="ours").delete()
    page = preview(site_with_blocks, "30d")
    assert deletes(page)
    (deleted,) = result(page)
    assert "1 block of 3 KiB, with metrics from 1970-01-01 00:00:00 to 2001-09-09 01:46:40 UTC" in deleted
    (stored,) = result(preview(site_with_blocks, "0"))
    assert stored.startswith("Retained: 1 block of 3 KiB, with metrics from ")


def test_the_command_previews_one_tenant_or_all(site_with_blocks: Admin, capsys: pytest.CaptureFixture[str]) -> None:
    call_command("retention", "preview")
    output = capsys.readouterr().out
    assert "ours: retained indefinitely\n  Retained: 2 blocks of 3 KiB together" in output
    assert "theirs: retained indefinitely\n  Retained: 1 block of 1 GiB, " in output
    call_command("retention", "preview", "--tenant", "ours", "--period", "30d")
    output = capsys.readouterr().out
    assert "ours: retained for 30d\n  The next run hides 1 block of 2 KiB" in output
    assert "theirs" not in output
    with pytest.raises(CommandError, match="before they are uploaded to the bucket"):
        call_command("retention", "preview", "--period", "1h")
    with pytest.raises(CommandError, match="is not a duration"):
        call_command("retention", "preview", "--period", "soon")
    Tenant.objects.filter(name="ours").update(compactor_blocks_retention_period=timedelta(hours=1))
    call_command("retention", "preview")
    assert "ours: nothing is deleted. Profiles would be deleted before" in capsys.readouterr().out
    assert set(BlockRecord.objects.values_list("state", flat=True)) == {"kept"}


def test_falling_back_to_the_defaults_warns_if_they_delete_data(site: Admin) -> None:
    deleting = f"/admin/ingest/tenant/{site.tenant.pk}/delete/"
    form = {"action": "reset_to_defaults", "_selected_action": [site.tenant.pk]}
    note = "default retention period of 30d. The next run hides 1 block of 2 KiB"
    assert note not in site.text(deleting)
    assert note not in html_of(site.superuser.post("/admin/ingest/tenant/", form).content)
    with override_settings(LIMITS=replace(settings.LIMITS, compactor_blocks_retention_period_ns=30 * DAY_MS * 10**6)):
        assert note in site.text(deleting)
        assert note in html_of(site.superuser.post("/admin/ingest/tenant/", form).content)
