"""With access control on, the navigation bar links to no forbidden page, and the admin explains a repeated sign-in."""

import re

import pytest
from django.contrib.auth.models import User
from django.test import Client

from tests.support.site.page_text import html_of

STAFF_PAGES = {"/ring", "/status", "/admin/"}


def client_of(**user: object) -> Client:
    client = Client()
    client.force_login(User.objects.create_user("visitor", password="right", **user))
    return client


def in_the_bar(client: Client) -> set[str]:
    """Return the targets of the navigation bar's links."""
    bar = html_of(client.get("/start").content).split("<nav", 1)[1].split("</nav>", 1)[0]
    return set(re.findall(r'href="([^"]+)"', bar))


@pytest.mark.usefixtures("site")
def test_a_member_has_no_links_to_staff_pages_and_cannot_open_them() -> None:
    client = client_of()
    assert in_the_bar(client) >= {"/explore", "/overview", "/limits"}
    assert not in_the_bar(client) & STAFF_PAGES
    assert {path: client.get(path).status_code for path in ("/ring", "/status")} == {"/ring": 403, "/status": 403}


@pytest.mark.usefixtures("site")
def test_staff_has_all_links() -> None:
    assert in_the_bar(client_of(is_staff=True)) >= STAFF_PAGES


@pytest.mark.usefixtures("site")
def test_the_admin_login_says_not_staff_to_a_member_but_not_to_an_anonymous_user() -> None:
    response = client_of().get("/admin/", follow=True)
    assert "visitor is not a staff user" in html_of(response.content)
    assert "not a staff user" not in html_of(Client().get("/admin/login/", follow=True).content)


def test_without_access_control_the_navigation_bar_has_the_staff_links(db: None) -> None:
    assert in_the_bar(Client()) >= STAFF_PAGES
    assert in_the_bar(client_of()) >= STAFF_PAGES
