"""Which requests count as sent by a foreign web page."""

import pytest

from ingest.access.origins import is_cross_origin_write, is_foreign_host, is_loopback

TRUSTED = ("https://profiles.example", "https://*.corp.example")


@pytest.mark.parametrize(
    ("origin", "site", "is_foreign"),
    [
        pytest.param(None, None, False, id="a program"),
        pytest.param("http://localhost:4040", None, False, id="our page"),
        pytest.param(
            "https://public.example", "same-origin", False, id="our page behind a proxy that changes the host"
        ),
        pytest.param("https://profiles.example", "cross-site", False, id="a trusted origin"),
        pytest.param("https://a.corp.example", "cross-site", False, id="a trusted subdomain"),
        pytest.param("https://evilcorp.example", None, True, id="a name with the same ending"),
        pytest.param("http://a.corp.example", None, True, id="another scheme"),
        pytest.param("http://localhost:3000", "same-site", True, id="another local server"),
        pytest.param("http://localhost:3000", None, True, id="the same in an old browser"),
        pytest.param("null", None, True, id="a sandboxed frame"),
        pytest.param(None, "cross-site", True, id="a removed origin"),
    ],
)
def test_only_unsafe_methods_of_foreign_origins_count(origin: str | None, site: str | None, is_foreign: bool) -> None:
    sent = {"HTTP_HOST": "localhost:4040", "HTTP_ORIGIN": origin, "HTTP_SEC_FETCH_SITE": site}
    headers = {name: value for name, value in sent.items() if value is not None}
    for method in ("POST", "PUT", "PATCH", "DELETE"):
        assert is_cross_origin_write({**headers, "REQUEST_METHOD": method}, TRUSTED) is is_foreign
    assert not is_cross_origin_write({**headers, "REQUEST_METHOD": "GET"}, TRUSTED)


@pytest.mark.parametrize(
    "host",
    ["", "localhost", "LOCALHOST.:1", "app.localhost", "10.0.0.1:4040", "[::1]:4040", "web:4040", "a.corp.example"],
)
def test_addresses_and_configured_names_are_not_foreign(host: str) -> None:
    assert not is_foreign_host(host, ["Web", ".corp.example"])


@pytest.mark.parametrize(
    "host", ["evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "evilcorp.example", "a.web", "[", ":1"]
)
def test_other_names_are_foreign(host: str) -> None:
    assert is_foreign_host(host, ["web", ".corp.example"])


def test_only_loopback_addresses_are_local() -> None:
    assert all(map(is_loopback, ["127.0.0.1", "127.8.0.1", "::1", "[::1]", "localhost"]))
    assert not any(map(is_loopback, ["0.0.0.0", "::", "192.0.2.7", "2001:db8::1", "profiles.example", ""]))
