"""The figures on the admin's overview page match the ring, the metrics and the database."""

import re

from ingest.api.metrics import discarded_profiles, observe_discarded
from ingest.inbox.types import HourCount, PushStatus
from ingest.profiles.reasons import Reason
from ring.core.replication import UNREPLICATED
from ring.core.roster import Roster, RosterMember
from tests.support.singletons import override
from tests.support.site.admin_overview import words
from tests.support.site.admin_site import Admin, make_block, staff_with
from tests.support.site.fixed_ring import FixedRingView, ring_of
from tests.support.site.health import FixedHealth


def numbers(page: str, tile: str) -> list[str]:
    """Return the numbers of a tile, sizes with their unit."""
    text = re.sub(r"<[^>]+>", " ", page.partition(f'data-tile="{tile}"')[2].partition("</a>")[0].partition(">")[2])
    return re.findall(r"(?<![-:\d])\d+(?: [KMG]iB)?(?![-:\d])", text)


def header(page: str) -> str:
    """Return the text that precedes a page's main content."""
    return " ".join(re.sub(r"<[^>]+>", " ", page.partition('id="content"')[0]).split()) + " "


def test_the_overview_sums_the_catalogue_and_the_tokens(site: Admin) -> None:
    make_block("01KATEST0000000000000000BB", tenant="theirs", size_bytes=1 << 20)
    page = site.text("/admin/")
    assert numbers(page, "storage") == ["1 MiB", "2"], "size, blocks"
    assert numbers(page, "tenants") == ["2", "1", "1"], "all, those with settings, active tokens"
    text = words(page)
    assert "theirs 1 MiB 1 " in text
    assert text.index("theirs 1 MiB") < text.index("ours 2 KiB")
    assert 'href="/admin/ingest/tenant/add/?name=theirs"' in page
    assert f'href="/admin/ingest/tenant/{site.tenant.pk}/change/"' in page


def test_the_overview_lists_every_ingester_that_a_query_may_need(site: Admin) -> None:
    names = [f"ingester-{number}" for number in range(12)]
    roster = Roster("id", 1, {"lost": RosterMember("process", zone="zone-b", replications=frozenset({UNREPLICATED}))})
    with override(ring_view=FixedRingView(ring_of(*names), roster=roster)):
        page = site.text("/admin/")
    assert numbers(page, "ring")[:2] == ["12", "13"]
    assert "lost ABSENT zone-b" in words(page)
    assert all(f'href="/ring#{name}"' in page for name in ("lost", *names))


def test_the_overview_shows_the_ring_status_and_its_problems(site: Admin) -> None:
    with override(ring_view=FixedRingView(ring_of("ingester-0", "ingester-1", "ingester-2"))):
        page = site.text("/admin/")
    assert numbers(page, "ring")[:2] == ["3", "3"]
    assert "ingester-1 ACTIVE zone-a" in words(page)
    with override(ring_view=FixedRingView(ring_of()), health_watch=FixedHealth(ring_of())):
        page = site.text("/admin/")
    assert numbers(page, "ring")[:2] == ["0", "0"]
    assert 'role="alert"' in page
    assert " Down " in header(page)
    assert " Healthy " in header(site.text("/admin/ingest/tenant/"))


def test_a_tenant_without_blocks_is_counted_with_its_profiles(site: Admin) -> None:
    outcomes = ((PushStatus.ACCEPTED, "", 2800), (PushStatus.CLIPPED, "", 100), (PushStatus.REJECTED, "bad_gzip", 3))
    site.inbox.counts["fresh"] = [HourCount(0, verdict, reason, count, 0) for verdict, reason, count in outcomes]
    page = site.text("/admin/")
    assert numbers(page, "tenants")[0] == "2"
    for text in ("Stored 2,900 profiles", "Not stored 3 rejected", "fresh 0 B 0 ", "bad_gzip fresh 3"):
        assert text in words(page)


def test_without_the_inbox_the_overview_counts_the_rejections_of_the_web_server(site: Admin) -> None:
    site.inbox.is_available = False
    key = (Reason.MALFORMED_PROFILE.value, "of this test")
    before = discarded_profiles().get(key, 0)
    observe_discarded("of this test", Reason.MALFORMED_PROFILE, 100_000, 10)
    assert discarded_profiles()[key] == before + 100_000
    assert f"malformed_profile of this test {before + 100_000:.0f}" in words(site.text("/admin/"))


def test_the_overview_shows_the_latest_audit_entries(site: Admin) -> None:
    assert "ada denied theirs refused" in words(site.text("/admin/"))


def test_each_section_needs_the_view_permission_for_its_data(site: Admin) -> None:
    parts = {
        'data-tile="storage"': "view_blockrecord",
        'id="tenants-title"': "view_tenant",
        'id="audit-title"': "view_auditentry",
    }
    little = site.text("/admin/", site.staff)
    assert numbers(little, "ring")[:2] == ["1", "1"]
    assert not any(part in little for part in parts)
    for part, permission in parts.items():
        text = site.text("/admin/", staff_with(permission, permission))
        assert [other for other in parts if other in text] == [part]


def test_names_are_escaped(site: Admin) -> None:
    make_block("01KATEST0000000000000000BB", tenant="<b>x</b>")
    assert "<b>x</b>" not in site.text("/admin/")
