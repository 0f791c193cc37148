"""An address is sent only with evidence that it is one."""

import asyncio

import pytest

from phlareweb.agent.integrations.verified_hosts import VerifiedHosts


@pytest.mark.parametrize("status", ["EAI_NONAME", "EAI_AGAIN", "EMFILE", "MySQL 2005", "error", "cancelled"])
def test_a_name_that_has_resolved_once_is_still_sent_when_it_fails(status: str) -> None:
    hosts = VerifiedHosts()

    assert [hosts.verify("db-1:3306", one) for one in (status, "ECONNREFUSED", status)] == [False, True, True]
    assert hosts.verify("192.0.2.1:3306", status)


@pytest.mark.parametrize("address", ["20240607:80", "0xbeef:80", "proxied:80"])
def test_only_a_success_counts_where_any_name_connects(address: str) -> None:
    hosts = VerifiedHosts()
    hosts.note_proxy("proxied:80")

    assert [hosts.verify(address, one) for one in ("ENETUNREACH", "HTTP 503", "HTTP 200")] == [False, False, True]


def test_the_timeout_of_a_coroutine_may_be_that_of_the_lookup() -> None:
    async def verify() -> bool:
        return VerifiedHosts().verify("db-1:5432", "ETIMEDOUT")

    assert not asyncio.run(verify())
    assert VerifiedHosts().verify("db-1:5432", "ETIMEDOUT")


@pytest.mark.parametrize(
    ("name", "value", "host", "is_sent"),
    [
        ("DB_HOST", "Plain-Host:5432", "plain-host", True),
        ("PAY", "https://in-url", "in-url", True),
        ("DB_USER", "user-name", "user-name", False),
        ("DB", "mysql://shop:P@in-password/1@db/shop", "in-password", False),
        ("DB", "mysql://shop:P@cut-off", "cut-off", False),
    ],
)
def test_the_environment_can_name_a_host(
    monkeypatch: pytest.MonkeyPatch, name: str, value: str, host: str, is_sent: bool
) -> None:
    monkeypatch.setenv(name, value)

    assert VerifiedHosts().verify(f"{host}:5432", "EAI_NONAME") is is_sent
