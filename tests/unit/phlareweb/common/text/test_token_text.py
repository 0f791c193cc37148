"""Whitespace and other characters that editors and shells leave around a token are ignored. Tokens are
never printed.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import click
import pytest
from click.testing import CliRunner

from ingest.access.tokens import RANDOM_BYTES, new_token
from ingest.api.access.credentials import token_of
from phlareweb.cli.context import Context, server_options
from phlareweb.common.text.token_text import header_problem, token_name, without_tokens
from phlareweb.server.config.env import Environment, ProblemId

NEW = new_token(bytes(range(RANDOM_BYTES)))


@click.command()
@server_options
def shown(context: Context) -> None:
    """Print the token that a command of ``phlare`` would send."""
    click.echo(f"read {context.token}")


def by_setting(text: str, _folder: Path) -> str:
    return Environment({"PHLARE_X": text}).env_token("PHLARE_X")


def by_file(text: str, folder: Path) -> str:
    file = folder / "token"
    file.write_text(text, encoding="utf-8")
    return Environment({"PHLARE_X_FILE": str(file)}).env_token("PHLARE_X")


def by_variable(text: str, _folder: Path) -> str:
    return CliRunner().invoke(shown, env={"PHLARE_TOKEN": text}).output.strip().removeprefix("read ")


def by_option(text: str, _folder: Path) -> str:
    return CliRunner().invoke(shown, ["--token", text]).output.strip().removeprefix("read ")


def by_header(text: str, _folder: Path) -> str:
    sent = text.encode().decode("latin-1")  # as WSGI hands it over
    return token_of(SimpleNamespace(META={"HTTP_AUTHORIZATION": f"Bearer {sent}"}))


READERS = [by_setting, by_file, by_variable, by_option, by_header]


@pytest.mark.parametrize("read", READERS)
@pytest.mark.parametrize("text", ["{}\n", "{}\r\n", " {} ", '"{}"', "'{}'", "\ufeff{}\n", '\ufeff"{}"'], ids=repr)
def test_stray_characters_around_a_token_are_stripped(
    read: Callable[[str, Path], str], text: str, tmp_path: Path
) -> None:
    assert read(text.format(NEW.text), tmp_path) == NEW.text


@pytest.mark.parametrize("text", [f"{NEW.text}\nphl_x", f"phl\u2013{NEW.text}", f"{NEW.text}\0x"], ids=repr)
def test_invalid_token_is_rejected_without_being_shown(text: str) -> None:
    env = Environment({"PHLARE_X": text})
    assert env.env_token("PHLARE_X") == ""
    [problem] = env.problems
    said = CliRunner().invoke(shown, ["--token", text])
    assert (problem.id, said.exit_code) == (ProblemId.NOT_A_TOKEN, 2)
    for message in (problem.message, said.output):
        assert "Invalid token: character" in message
        assert NEW.text[:8] not in message


def test_custom_token_may_have_spaces_and_accents() -> None:
    assert header_problem("the token of Zoë, for tests", "token") == ""


def test_text_shows_the_token_name_and_not_the_secret() -> None:
    assert without_tokens(f"DELETE /tokens/{NEW.text}?x, again {NEW.text}") == (
        f"DELETE /tokens/{NEW.prefix}_(hidden)?x, again {NEW.prefix}_(hidden)"
    )
    assert without_tokens("phl_services_of_shops") == "phl_services_of_shops"
    assert [token_name(text) for text in (NEW.text, NEW.prefix, "x")] == [NEW.prefix, NEW.prefix, "x"]
