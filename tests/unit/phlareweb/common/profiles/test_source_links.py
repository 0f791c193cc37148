"""Links from a profile's file and line to the page that shows that line."""

from __future__ import annotations

import pytest

from phlareweb.common.profiles.source_links import Repository, page_pattern, repository_web_url, source_address

SHOP = Repository("https://github.com/acme/shop", "3f2a9c1", folder="/srv/shop")
VIEWS = "/srv/shop/orders/views.py"


@pytest.mark.parametrize(
    ("repository", "revision", "address"),
    [
        ("https://github.com/acme/shop", "3f2a9c1", "https://github.com/acme/shop/blob/3f2a9c1/orders/views.py#L42"),
        ("https://gitlab.com/acme/shop", "v1.5.0", "https://gitlab.com/acme/shop/-/blob/v1.5.0/orders/views.py#L42"),
        (
            "https://gitea.acme.org/acme/shop",
            "3f2a9c1",
            "https://gitea.acme.org/acme/shop/src/commit/3f2a9c1/orders/views.py#L42",
        ),
        ("https://codeberg.org/acme/shop", "v1.5.0", "https://codeberg.org/acme/shop/src/v1.5.0/orders/views.py#L42"),
        ("https://codeberg.org/acme/shop", "", "https://codeberg.org/acme/shop/src/commit/HEAD/orders/views.py#L42"),
        (
            "https://bitbucket.org/acme/shop",
            "3f2a9c1",
            "https://bitbucket.org/acme/shop/src/3f2a9c1/orders/views.py#lines-42",
        ),
        ("https://github.com/acme/shop", "", "https://github.com/acme/shop/blob/HEAD/orders/views.py#L42"),
        (
            "https://git.acme.org/{revision}?file={path}&line={line}",
            "fix/a b",
            "https://git.acme.org/fix/a%20b?file=orders/views.py&line=42",
        ),
        ("https://git.acme.org/acme/shop", "3f2a9c1", None),
        ("https://{revision}/{path}", "evil.example", None),
        ("javascript:alert(1)//{path}", "3f2a9c1", None),
        ("ftp://github.com/acme/shop", "3f2a9c1", None),
        ("https://[github.com/acme/shop", "3f2a9c1", None),
    ],
)
def test_each_host_shows_the_line_at_the_revision(repository: str, revision: str, address: str | None) -> None:
    assert source_address(Repository(repository, revision, folder="/srv/shop"), VIEWS, 42) == address


def test_an_unknown_line_opens_the_file() -> None:
    assert source_address(SHOP, VIEWS, 0) == "https://github.com/acme/shop/blob/3f2a9c1/orders/views.py"


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("git@github.com:acme/shop.git", "https://github.com/acme/shop"),
        ("ssh://git@gitlab.acme.org:2222/acme/shop.git", "https://gitlab.acme.org/acme/shop"),
        ("github.com/acme/shop/", "https://github.com/acme/shop"),
        ("https://ci:secret@gitea.acme.org:3000/acme/shop", "https://gitea.acme.org:3000/acme/shop"),
        ('https://github.com/acme/"><b>', "https://github.com/acme/%22%3E%3Cb%3E"),
        ("javascript:alert(1)", None),
        ("", None),
    ],
)
def test_a_repository_is_written_in_any_way_git_takes(text: str, address: str | None) -> None:
    assert repository_web_url(text) == address


@pytest.mark.parametrize(
    ("path", "place"),
    [
        pytest.param("orders/views.py", "backend/orders/views.py", id="relative"),
        pytest.param("/app/orders/views.py", "backend/orders/views.py", id="the usual folder of an image"),
        pytest.param("/home/ci/shop/backend/wsgi.py", "backend/wsgi.py", id="a checkout by its name"),
        pytest.param("github.com/acme/shop/cart/cart.go", "cart/cart.go", id="a module of Go"),
        pytest.param("/go/src/github.com/acme/shop/v2/cart.go", "cart.go", id="a later version of it"),
        pytest.param("file:///app/pages/[id] #1.tsx", "backend/pages/%5Bid%5D%20%231.tsx", id="signs with a meaning"),
        pytest.param("/opt/other/views.py", None, id="nobody knows where"),
        pytest.param("../sysdeps/x86_64/memcpy.c", None, id="above everything"),
        pytest.param("/app/venv/lib/python3.12/site-packages/django/http.py", None, id="an installed package"),
        pytest.param("/usr/lib/python3.12/json/encoder.py", None, id="the standard library"),
        pytest.param("/usr/local/go/src/runtime/proc.go", None, id="that of Go"),
        pytest.param("runtime/asm_amd64.s", None, id="that of Go without its folder"),
        pytest.param("/go/pkg/mod/github.com/acme/log@v1.2.3/log.go", None, id="another module"),
        pytest.param("/app/node_modules/express/index.js", None, id="a package of Node"),
        pytest.param("node:internal/timers", None, id="Node itself"),
        pytest.param("<frozen importlib._bootstrap>", None, id="no file"),
        pytest.param("Billing.java", None, id="a file without its folder"),
        pytest.param("", None, id="nothing"),
    ],
)
def test_files_are_found_where_the_repository_has_them(path: str, place: str | None) -> None:
    repository = Repository("https://github.com/acme/shop", root_path="backend")
    address = None if place is None else f"https://github.com/acme/shop/blob/HEAD/{place}#L7"
    assert source_address(repository, path, 7) == address


def test_configured_folder_resolves_an_ambiguous_path() -> None:
    """A Django project has a package of its own name: the folder says which of the two is meant."""
    django = Repository("https://github.com/acme/shop", root_path="shop", folder="C:\\srv\\shop\\")
    assert source_address(django, "C:\\srv\\shop\\shop\\urls.py", 7) == (
        "https://github.com/acme/shop/blob/HEAD/shop/shop/urls.py#L7"
    )
    assert source_address(django, "/app/shop/urls.py", 7) is None


def test_unknown_hosts_need_a_pattern() -> None:
    assert page_pattern("https://git.acme.org/acme/shop") is None
