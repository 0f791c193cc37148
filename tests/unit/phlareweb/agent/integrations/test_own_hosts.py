"""A public host is sent only if the program's code or configuration has it."""

from __future__ import annotations

import ipaddress
import random
import string

import pytest

from phlareweb.agent.integrations.destinations import UNNAMED_HOST, outcome_at
from phlareweb.agent.integrations.own_hosts import is_own_host
from phlareweb.agent.redaction import policy

PAYMENTS = "https://API.payments.example/v1"


def random_label(choices: random.Random) -> str:
    return "".join(choices.choices(string.ascii_lowercase, k=8))


def test_a_host_from_data_is_unnamed_in_http_only() -> None:
    choices = random.Random(0)
    for _ in range(20):
        address = f"{random_label(choices)}.{choices.choice(['com', 'payments.example', 'local.net'])}:443"
        assert outcome_at("http", address, "HTTP 200") == f"http {UNNAMED_HOST}: HTTP 200"
    assert outcome_at("redis", address, "ok") == f"redis {address}: ok"


def test_a_constant_of_the_calling_code_is_named_but_no_part_of_one() -> None:
    host = PAYMENTS.split("/")[2].lower()

    assert is_own_host("mail.example")
    assert [is_own_host(name) for name in (host, host[1:], host[:-1])] == [True, False, False]


def test_the_environment_and_the_setting_name_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    choices = random.Random(1)
    configured, domain = (f"{random_label(choices)}.com" for _ in range(2))
    monkeypatch.setenv("SEARCH", f"https://{configured}/query")
    monkeypatch.setattr(policy, "hosts", (domain,))

    assert [is_own_host(host) for host in (configured, domain, f"eu.{domain}", f"not{domain}")] == [True] * 3 + [False]


def test_private_names_and_addresses_are_named() -> None:
    choices = random.Random(2)
    assert all(is_own_host(random_label(choices) + suffix) for suffix in ("", ".shop.svc", ".svc.cluster.local"))
    for first in (8, 10, 100, 127, 169, 172, 192):
        for second in (1, 15, 16, 31, 32, 63, 64, 127, 128, 168, 254):
            address = ipaddress.ip_address(f"{first}.{second}.7.9")
            assert is_own_host(str(address)) is not address.is_global, address
