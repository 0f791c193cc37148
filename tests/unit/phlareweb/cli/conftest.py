"""Make CLI tests use only the servers that they name, not a server that happens to run on this machine."""

from __future__ import annotations

import pytest

from phlareweb.host.local_servers import DEFAULT_URL


@pytest.fixture(autouse=True)
def _nobody_else_runs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PHLARE_URL", DEFAULT_URL)
