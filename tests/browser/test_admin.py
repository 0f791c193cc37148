"""The admin in Chromium: every page in both themes and on a phone, and the path from a tenant to a token and back.

The pages mix django-unfold's templates with ours, and an axe-core violation in either fails these tests.
"""

import json
import re

import pytest
from playwright.sync_api import Locator, Page, Response, expect

from tests.support.browser import controls
from tests.support.browser.admin_session import signed_in
from tests.support.browser.axe import COLOURS, violations
from tests.support.browser.pages import in_pixels
from tests.support.browser.screens import PHONE, WIDE, fits_its_width, picture
from tests.support.cluster.cluster import Cluster
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.release]

#: Creates the rows that the pages show, and prints the ids that the URLs need.
CREATE = """
import json
from django.contrib.auth.models import Group, User
from ingest.access.types import Scope
from ingest.application.access import create_token, unsaved_token
from ingest.adapters.tenants.membership_records import save_membership
from ingest.adapters.tenants.tenant_records import save_tenant
from ingest.operations.types import Actor
from ingest.models import AuditEntry, BlockRecord, Membership, Tenant
by = Actor("operator", "192.0.2.1")
user = User.objects.create_superuser("operator", password="right")
tenant = Tenant(name="team-of-the-admin", max_profile_size_bytes=8 << 20)
save_tenant(tenant, "operator")
token = unsaved_token("team-of-the-admin", "old agents", (Scope.PUSH,), None)
create_token(token, by)
membership = Membership(user=user, tenant="team-of-the-admin", role="member")
save_membership(membership, by)
group = Group.objects.create(name="observers")
print(json.dumps({
    "tenant": tenant.pk, "user": user.pk, "token": token.pk, "membership": membership.pk, "group": group.pk,
    "block": BlockRecord.objects.latest("id").pk, "audit": AuditEntry.objects.latest("id").pk,
}))
"""

#: URLs by screenshot name. A placeholder such as ``{tenant}`` stands for the id of that row.
PAGES = {
    "overview": "/admin/",
    "tenants": "/admin/ingest/tenant/",
    "tenant": "/admin/ingest/tenant/{tenant}/change/",
    "tenant-history": "/admin/ingest/tenant/{tenant}/history/",
    "tenant-delete": "/admin/ingest/tenant/{tenant}/delete/",
    "rules": "/admin/ingest/tenant/{tenant}/try-rules/",
    "retention": "/admin/ingest/tenant/{tenant}/preview-retention/",
    "tokens": "/admin/ingest/apitoken/",
    "token-add": "/admin/ingest/apitoken/add/",
    "token": "/admin/ingest/apitoken/{token}/change/",
    "users": "/admin/auth/user/",
    "user-add": "/admin/auth/user/add/",
    "user": "/admin/auth/user/{user}/change/",
    "password": "/admin/auth/user/{user}/password/",
    "groups": "/admin/auth/group/",
    "group": "/admin/auth/group/{group}/change/",
    "memberships": "/admin/ingest/membership/",
    "membership": "/admin/ingest/membership/{membership}/change/",
    "blocks": "/admin/ingest/blockrecord/",
    "block": "/admin/ingest/blockrecord/{block}/change/",
    "audit": "/admin/ingest/auditentry/",
    "audit-line": "/admin/ingest/auditentry/{audit}/change/",
    "changes": "/admin/ingest/tenantchange/",
}


@pytest.fixture(scope="module")
def pages(cluster: Cluster) -> dict[str, str]:
    """The URLs, with the ids of real rows: a superuser, a tenant with a limit override, a token and a block."""

    def is_uploaded() -> bool:
        _, body, _ = cluster.request("GET", "/api/v1/ring")
        return any(one["status"].get("last_upload_seconds") for one in json.loads(body)["instances"])

    cluster.manage("flush")
    wait_for(is_uploaded, "an ingester has uploaded a block")
    rows = json.loads(cluster.manage("shell", "-c", CREATE).splitlines()[-1])
    return {name: path.format(**rows) for name, path in PAGES.items()}


def ok(response: Response | None) -> bool:
    """Return whether the page loaded and is not an error page."""
    return response is not None and response.status == 200


def reach(page: Page, wanted: Locator) -> None:
    """Move the focus to an element with the Tab key."""
    for _ in range(80):
        page.keyboard.press("Tab")
        if wanted.evaluate("node => node === document.activeElement"):
            return
    raise AssertionError(f"no Tab reaches {wanted}")


def test_every_page_fits_a_phone_and_is_accessible_in_both_themes(page: Page, pages: dict[str, str]) -> None:
    page.goto("/admin/")
    wrong = {"sign-in": violations(page)}
    signed_in(page)
    for name, path in pages.items():
        page.set_viewport_size(in_pixels(PHONE))
        assert ok(page.goto(path)), name
        picture(page, f"admin-{name}-phone")
        assert fits_its_width(page), name
        page.set_viewport_size(in_pixels(WIDE))
        expect(page.locator("html")).to_have_class("dark")
        picture(page, f"admin-{name}-dark")
        wrong[name] = violations(page)
        page.evaluate("document.documentElement.classList.remove('dark')")  # a light page differs only in its colours
        picture(page, f"admin-{name}-light")
        wrong[name] += violations(page, COLOURS)
    assert {name: found for name, found in wrong.items() if found} == {}


@pytest.mark.usefixtures("pages")
def test_menus_are_opened_navigated_and_closed_by_keyboard(page: Page) -> None:
    signed_in(page)
    account = page.get_by_role("button", name="operator")
    reach(page, account)
    page.keyboard.press("Enter")
    light = page.get_by_role("button", name="Light")
    expect(light).to_be_focused()
    assert violations(page) == []
    page.keyboard.press("Enter")
    expect(page.locator("html")).to_have_class("light")
    page.keyboard.press("Tab")
    page.keyboard.press("Tab")
    page.keyboard.press("Enter")
    expect(page.locator("html")).to_have_class("dark")
    page.keyboard.press("Escape")
    expect(light).to_be_hidden()
    expect(account).to_be_focused()
    sidebar, tokens = page.get_by_role("button", name=controls.TOGGLE_SIDEBAR), page.get_by_text("API tokens")
    reach(page, sidebar)
    page.keyboard.press("Space")
    expect(tokens).to_be_hidden()
    page.keyboard.press("Space")
    expect(tokens).to_be_visible()
    page.goto("/admin/ingest/apitoken/")
    filters = page.get_by_role("button", name="Filters")
    reach(page, filters)
    page.keyboard.press("Enter")
    sheet = page.locator("#changelist-filter")
    expect(sheet.locator(":focus")).to_have_count(1)
    assert violations(page) == []
    page.keyboard.press("Escape")
    expect(sheet).to_be_hidden()
    expect(filters).to_be_focused()


@pytest.mark.usefixtures("pages")
def test_a_token_is_created_copied_and_revoked_after_confirmation(page: Page) -> None:
    signed_in(page)
    page.get_by_role("link", name="API tokens").click()
    page.goto("/admin/ingest/apitoken/add/")
    page.get_by_label("Name").fill("agents of team-a")
    page.get_by_label("Tenant").fill("team-a")
    page.get_by_label("push").check()
    page.get_by_role("button", name="Save", exact=True).click()
    expect(page.get_by_text("Tenant team-a is new")).to_be_visible()
    picture(page, "admin-new-tenant")
    page.get_by_role("button", name=controls.CONFIRM).click()
    expect(page.locator("#token")).to_have_text(re.compile("^phl_[a-z2-7]{8}_"))
    page.context.grant_permissions(["clipboard-write"])
    page.get_by_role("button", name="Copy").click()
    expect(page.locator("#copied")).to_contain_text("Copied")
    picture(page, "admin-token-made")
    page.get_by_role("link", name="View all tokens").click()
    page.get_by_role("row", name="agents of team-a").locator("input[name=_selected_action]").check()
    page.locator("select[name=action]").select_option("revoke")
    page.get_by_role("button", name="Run").click()
    expect(page.get_by_role("button", name=controls.CONFIRM)).to_be_visible()
    picture(page, "admin-confirm")
    assert violations(page) == []
    page.get_by_role("button", name=controls.CONFIRM).click()
    expect(page.get_by_role("row", name="agents of team-a")).to_contain_text("revoked")


@pytest.mark.usefixtures("pages")  # it creates the account
def test_a_double_click_or_a_reload_creates_no_second_token(page: Page) -> None:
    signed_in(page)
    page.goto("/admin/ingest/apitoken/add/?name=once&tenant=anonymous&can_push=1")
    page.get_by_role("button", name="Save", exact=True).dblclick()
    token = page.locator("#token").inner_text()
    page.reload()
    expect(page.locator("#token")).to_have_text(token)
    page.get_by_role("link", name="View all tokens").click()
    expect(page.get_by_role("row", name="once anonymous")).to_have_count(1)


def test_the_effective_limits_fit_a_laptop(page: Page, pages: dict[str, str]) -> None:
    page.set_viewport_size({"width": 1280, "height": 800})
    signed_in(page).goto(pages["tenant"])
    assert page.get_by_role("region", name="Effective limits").evaluate("box => box.scrollWidth <= box.clientWidth")


def test_a_retention_period_is_previewed_on_the_page_of_a_tenant(page: Page, pages: dict[str, str]) -> None:
    signed_in(page)
    page.goto(pages["tenant"])
    page.get_by_role("link", name=controls.PREVIEW_RETENTION).click()
    period = page.get_by_label("Compactor blocks retention period")
    period.fill("30d")
    page.get_by_role("button", name=controls.PREVIEW).click()
    expect(page.locator("#outcome")).to_have_attribute("data-outcome", "keeps")
    picture(page, "admin-retention-tried")
    assert violations(page) == []
    period.fill("1h")
    page.get_by_role("button", name=controls.PREVIEW).click()
    expect(page.get_by_role("alert")).to_be_visible()
    expect(page.locator("#outcome")).to_have_count(0)


def test_rules_can_be_tested_on_the_page_of_a_tenant(page: Page, pages: dict[str, str]) -> None:
    signed_in(page)
    page.goto(pages["tenant"])
    page.get_by_role("link", name=controls.TEST_RULES).click()
    page.get_by_label("Rules", exact=True).fill("- {action: labeldrop, regex: region}")
    page.get_by_role("button", name=controls.TEST, exact=True).click()
    expect(page.locator("#outcome")).to_have_attribute("data-outcome", "stored")
    expect(page.locator("#outcome")).to_contain_text("removed region=eu-west")
    picture(page, "admin-rules-tried")
    assert violations(page) == []


@pytest.mark.usefixtures("pages")
def test_the_theme_chosen_on_the_pages_applies_in_the_admin(page: Page) -> None:
    signed_in(page)
    page.goto("/ring")
    page.locator("#theme").click()
    page.goto("/admin/")
    expect(page.locator("html")).to_have_class(re.compile("light"))


@pytest.mark.usefixtures("pages")
def test_the_admin_has_the_navigation_and_the_font_of_the_pages(page: Page) -> None:
    def header() -> tuple[list[str], str]:
        menu = page.get_by_role("navigation", name="Pages")
        return menu.locator("a").all_text_contents(), menu.evaluate("menu => getComputedStyle(menu).font")

    signed_in(page)
    in_admin = header()
    page.locator("#menu summary").click()
    page.get_by_role("link", name="Status", exact=True).click()
    expect(page).to_have_url(re.compile("/status"))
    assert header() == in_admin
