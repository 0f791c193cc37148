"""Runs ``phlare history`` against a fake server."""

from __future__ import annotations

from typing import Any

import pytest
from click.testing import CliRunner

from phlareweb.cli import context
from phlareweb.cli.main import cli

DAY_MS = 86_400_000


class Served:
    """A server with one fixed response; records its requests."""

    def __init__(self, response: dict[str, Any]) -> None:
        self.response = response
        self.path, self.parameters = "", dict[str, str]()

    def get(self, path: str, parameters: list[tuple[str, str]]) -> dict[str, Any]:
        self.path, self.parameters = path, dict(parameters)
        return self.response


def run(
    monkeypatch: pytest.MonkeyPatch, response: dict[str, Any], *arguments: str, command: str = "history"
) -> tuple[Served, Any]:
    served = Served(response)
    monkeypatch.setattr(context.Context, "server", lambda self: served)
    return served, CliRunner().invoke(cli, [command, "work", *arguments])
