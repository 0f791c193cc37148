"""A public host is sent only if the program's code or configuration has it."""

from __future__ import annotations

import ipaddress
import random
import string
import subprocess
import sys
from pathlib import Path
from types import ModuleType

import pytest

from phlareweb.agent.integrations.destinations import CLUSTER, UNNAMED_HOST, grpc_name, outcome_at
from phlareweb.agent.integrations.own_hosts import is_own_host
from phlareweb.agent.redaction import policy

PAYMENTS = "https://API.payments.example/v1"


def random_label(choices: random.Random) -> str:
    return "".join(choices.choices(string.ascii_lowercase, k=8))


@pytest.mark.parametrize("system", ["http", "grpc", "redis", "amqp", "postgresql", "mysql"])
def test_a_host_from_data_is_unnamed_in_every_protocol(system: str) -> None:
    choices = random.Random(0)
    for _ in range(20):
        address = f"{random_label(choices)}.{choices.choice(['com', 'payments.example', 'local.net'])}:443"
        assert outcome_at(system, address, "ok") == f"{system} {UNNAMED_HOST}: ok"
        assert grpc_name(address) == UNNAMED_HOST
    for own in ("db.example:5432", "cache (Sentinel master)", CLUSTER):
        assert outcome_at(system, own, "ok") == f"{system} {own}: ok"


@pytest.mark.parametrize(
    "definition",
    [
        "URL = 'https://' + {}",
        "class Client:\n    host = {}",
        "def call(host={}): pass",
        "from hosts_configuration import HOST",
    ],
)
@pytest.mark.parametrize("is_literal", [True, False])
def test_a_value_counts_only_if_a_source_file_spells_it_out(tmp_path: Path, definition: str, is_literal: bool) -> None:
    expression = "'Pay.Example'" if is_literal else "sys.argv[1]"
    if "import" in definition:
        (tmp_path / "hosts_configuration.py").write_text(f"import sys\nHOST = {expression}")
    (tmp_path / "client.py").write_text(f"import sys\n{definition.format(expression)}")
    (tmp_path / "main.py").write_text(
        f"import sys, client\nfrom {is_own_host.__module__} import is_own_host\nprint(is_own_host(sys.argv[1]))"
    )

    output = subprocess.check_output([sys.executable, tmp_path / "main.py", "pay.example"], text=True)

    assert output == f"{is_literal}\n"


def test_a_database_in_split_settings_of_django_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    host = f"{random_label(random.Random(3))}.com"
    (tmp_path / "base.py").write_text(f"DATABASES = {{'default': {{'HOST': {host!r}}}}}")
    base = ModuleType("shop.settings.base")
    base.__file__ = str(tmp_path / "base.py")
    monkeypatch.setitem(sys.modules, base.__name__, base)
    monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "shop.settings.production")

    assert is_own_host(host)


def test_a_constant_of_the_calling_code_is_named_but_no_part_of_one() -> None:
    host = PAYMENTS.split("/")[2].lower()

    assert is_own_host("mail.example")
    assert [is_own_host(name) for name in (host, host[1:], host[:-1])] == [True, False, False]


def test_the_environment_and_the_setting_name_hosts(monkeypatch: pytest.MonkeyPatch) -> None:
    choices = random.Random(1)
    configured, domain = (f"{random_label(choices)}.com" for _ in range(2))
    monkeypatch.setenv("SEARCH", f"https://{configured}/query")
    monkeypatch.setenv("DATABASE", f"user=shop host=db,eu.{configured} port=5432")
    assert is_own_host(f"eu.{configured}")
    monkeypatch.setattr(policy, "hosts", (domain,))

    assert [is_own_host(host) for host in (configured, domain, f"eu.{domain}", f"not{domain}")] == [True] * 3 + [False]


def test_private_names_and_addresses_are_named() -> None:
    choices = random.Random(2)
    assert all(is_own_host(random_label(choices) + suffix) for suffix in ("", ".shop.svc", ".svc.cluster.local"))
    for first in (8, 10, 100, 127, 169, 172, 192):
        for second in (1, 15, 16, 31, 32, 63, 64, 127, 128, 168, 254):
            address = ipaddress.ip_address(f"{first}.{second}.7.9")
            assert is_own_host(str(address)) is not address.is_global, address
