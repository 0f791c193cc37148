"""An unknown tenant name is distinguished from an existing tenant and from a typo."""

from __future__ import annotations

import pytest
from click.testing import CliRunner

from phlareweb.cli.main import cli
from phlareweb.common.new_tenants import find_new
from tests.support.clients.scripted_server import ScriptedResponse, serving

KNOWN = {"anonymous", "team-a", "Payments", "shop-eu", "web2", "series"}


@pytest.mark.parametrize(
    ("name", "similar"),
    [
        pytest.param("teem-a", "team-a", id="another letter"),
        pytest.param("taem-a", "team-a", id="two letters in the wrong order"),
        pytest.param("tem-a", "team-a", id="a letter too few"),
        pytest.param("team_a", "team-a", id="another sign"),
        pytest.param("teama", "team-a", id="no sign"),
        pytest.param("payments", "Payments", id="a small letter"),
        pytest.param("anonymus", "anonymous", id="the tenant of everybody"),
        pytest.param("team-b", "", id="the next of a series"),
        pytest.param("shop-us", "", id="another place"),
        pytest.param("web3", "", id="another number"),
        pytest.param("search", "", id="something else"),
        pytest.param("queries", "", id="another word with the same end"),
    ],
)
def test_typos_are_distinguished_from_different_names(name: str, similar: str) -> None:
    found = find_new(name, KNOWN)
    assert found is not None
    assert found.similar == similar


def test_existing_tenant_is_not_new() -> None:
    assert [find_new(name, KNOWN) for name in KNOWN] == [None] * len(KNOWN)


@pytest.mark.parametrize(
    ("similar", "options", "exit_code", "said"),
    [
        ("team-a", [], 1, "Did you mean team-a? Add --yes"),
        ("", [], 0, "Tenant teem-a is new"),
        ("team-a", ["--yes"], 0, "phl_x"),
    ],
)
def test_the_command_asks_before_it_makes_a_tenant(similar: str, options: list[str], exit_code: int, said: str) -> None:
    listed = ScriptedResponse(200, {"tokens": [], "tenant_is_new": True, "similar_tenant": similar})
    made = ScriptedResponse(201, {"token": "phl_x"})
    with serving(*([made] if options else [listed, made])) as script:
        ended = CliRunner().invoke(cli, ["tokens", "create", "x", "--tenant=teem-a", f"--url={script.url}", *options])
    assert (ended.exit_code, said in ended.output) == (exit_code, True)
    assert len(script.requests) == (1 if exit_code or options else 2)
