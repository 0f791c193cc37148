"""Signing in, switching tenants, and a start page that offers token creation only to authorized users."""

import re
from collections.abc import Iterator

import pytest
from playwright.sync_api import Page, expect

from tests.support.browser import controls
from tests.support.browser.axe import violations
from tests.support.browser.screens import CHROMIUM, OpenPage, picture
from tests.support.browser.sign_in import sign_in
from tests.support.cluster.cluster import Cluster, free_port

STACKS = b"main;work 90\nmain;rest 10\n"
CREATE_USERS = """
from django.contrib.auth.models import User
from ingest.models import Membership
for name, roles in {"ada": {"team-a": "admin", "team-b": "member"}, "eve": {"team-a": "member"}}.items():
    user = User.objects.create_user(name, password="right")
    for tenant, role in roles.items():
        Membership.objects.create(user=user, tenant=tenant, role=role)
"""


@pytest.fixture(scope="module")
def guarded(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """A cluster with access control, two tenants and two users."""
    if CHROMIUM is None:
        pytest.skip("no Chromium on this machine; install it or set PHLARE_CHROMIUM")
    made = Cluster(
        tmp_path_factory.mktemp("guarded") / "data",
        arguments=("--ingesters=1", "--zones=1", "--replication-factor=1"),
        environment={
            "PHLARE_ACCESS_ENABLED": "1",
            "PHLARE_MULTITENANCY_ENABLED": "1",
            "PHLARE_ALERTMANAGER_URL": f"http://ops:right@127.0.0.1:{free_port()}",  # no user is signed in
        },
    )
    made.start()
    made.manage("shell", "-c", CREATE_USERS)
    yield made
    made.kill_everything()


def test_an_administrator_creates_a_token_that_pushes_the_first_profile(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port)
    sign_in(page, "ada", "/start?tenant=team-a")
    page.get_by_role("button", name=controls.CREATE_TOKEN).click()
    token = page.locator("#token")
    expect(token).to_have_text(re.compile(r"^phl_\S{20,}$"))
    text = token.inner_text()
    expect(page.locator("[role=tabpanel]:visible code")).to_contain_text(text)
    picture(page, "start-token")
    assert violations(page) == []
    headers = {"Authorization": f"Bearer {text}"}
    path = "/api/v1/upload?service_name=shop&sample_rate=100"
    for _ in range(100):  # every process knows the token within seconds
        if guarded.request("POST", path, STACKS, headers)[0] == 200:
            break
        page.wait_for_timeout(300)
    expect(page.locator("#received .ok")).to_contain_text("shop")


def test_the_tenant_is_switched_in_the_bar_and_persists_across_pages(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port)
    sign_in(page, "ada", "/limits?tenant=team-a")
    expect(page.locator("#figures")).to_contain_text("team-a")
    page.get_by_role("combobox", name="Tenant").fill("team-b")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("tenant=team-b"))
    expect(page.locator("#figures")).to_contain_text("team-b")
    page.locator("#menu summary").click()
    page.get_by_role("link", name="Inbox", exact=True).click()
    expect(page).to_have_url(re.compile("inbox.*tenant=team-b"))
    expect(page.locator("#empty section")).to_be_visible()


@pytest.mark.release
def test_switching_tenants_in_another_tab_does_not_affect_an_open_page(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port)
    sign_in(page, "ada", "/limits?tenant=team-a")
    page.get_by_role("combobox", name="Tenant").fill("team-b")
    page.keyboard.press("Enter")
    expect(page).to_have_url(re.compile("tenant=team-b"))
    with page.expect_popup() as opened:
        page.evaluate("window.open('/limits')")
    other = opened.value  # opens with the session's tenant, which is then added to the URL
    expect(other).to_have_url(re.compile("tenant=team-b"))
    expect(other.locator("#figures")).to_contain_text("team-b")
    page.get_by_role("combobox", name="Tenant").fill("team-a")
    page.keyboard.press("Enter")
    expect(page.locator("#figures")).to_contain_text("team-a")
    with other.expect_response(lambda response: "/api/v1/limits" in response.url) as again:
        other.bring_to_front()  # the page polls every ten seconds while it is visible
    assert again.value.json()["tenant"] == "team-b"
    expect(other.locator("#figures")).to_contain_text("team-b")


def test_a_reader_sees_no_button_for_a_forbidden_action(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port)
    sign_in(page, "eve", "/start?tenant=team-a")
    expect(page.locator("#token-hint")).to_be_visible()
    expect(page.get_by_role("button", name=controls.CREATE_TOKEN)).to_be_hidden()
    expect(page.get_by_role("button", name=controls.SEND_DEMO)).to_be_hidden()
    expect(page.locator("[role=tabpanel]:visible code")).to_contain_text("YOUR_TOKEN")
    page.get_by_role("button", name=controls.SIGN_OUT).click()
    expect(page.get_by_role("heading", name=controls.SIGN_IN)).to_be_visible()


@pytest.mark.release
def test_a_user_who_may_change_rules_can_test_receivers(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port)
    sign_in(page, "ada", "/alerts?tenant=team-a")
    test = page.get_by_role("button", name="Test alertmanager")
    expect(test).to_be_visible()  # a worker must announce the receiver after the start
    test.click()
    expect(page.locator("#outcome")).to_contain_text(
        "alertmanager: The receiver cannot be reached: Connection refused."
    )
    row = page.locator("#receivers tbody tr")
    expect(row).to_contain_text("failing")
    expect(row).to_contain_text("1 message failed since")
    picture(page, "alerts-receivers")
    assert violations(page) == []
    page.get_by_role("button", name=controls.SIGN_OUT).click()
    sign_in(page, "eve", "/alerts?tenant=team-a")
    expect(row).to_contain_text("failing")
    expect(test).to_have_count(0)


def sign_in_elsewhere(page: Page, name: str) -> None:
    """Sign in as another tab of the same browser would."""
    page.request.get("/accounts/login/")
    token = next(one["value"] for one in page.context.cookies() if one["name"] == "csrftoken")
    form = {"username": name, "password": "right", "csrfmiddlewaretoken": token}
    assert page.request.post("/accounts/login/", form=form, max_redirects=0).status == 302


def test_an_expired_session_is_reported_and_the_page_resumes_after_signing_in(
    open_page: OpenPage, guarded: Cluster
) -> None:
    page = open_page(port=guarded.port, expected=("401", "403"))
    sign_in(page, "ada", "/upload?tenant=team-a")
    page.context.clear_cookies()
    file = {"name": "a.folded", "mimeType": "text/plain", "buffer": STACKS}
    page.set_input_files("#picker", file)
    expect(page.locator("#file-list").get_by_role("link", name=controls.SIGN_IN)).to_have_attribute(
        "href", re.compile(r"/accounts/login/\?next=%2Fupload")
    )
    sign_in_elsewhere(page, "ada")
    page.locator("#file-list").get_by_role("button", name=controls.RETRY).click()
    expect(page.locator("#file-list")).to_contain_text("collapsed")


def test_a_user_with_several_tenants_must_choose_one(open_page: OpenPage, guarded: Cluster) -> None:
    page = open_page(port=guarded.port, expected=("401",))
    sign_in(page, "ada", "/limits")
    page.locator("#notices").get_by_role("button", name="Select tenant").click()
    expect(page.locator("#tenant")).to_be_focused()
    page.locator("#tenant").fill("team-a")
    page.keyboard.press("Enter")
    expect(page.locator("#figures")).to_contain_text("team-a")
