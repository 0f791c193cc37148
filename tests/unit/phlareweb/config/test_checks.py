"""The check, and ``up``, warn of a server that listens beyond this machine without access control."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from phlareweb.config.checks import open_to_others
from tests.support.cluster import launcher


@pytest.mark.parametrize("bind", ["127.0.0.1", "127.8.0.1", "::1", "[::1]", "localhost"])
def test_loopback_bind_gets_no_warning(bind: str) -> None:
    assert open_to_others(bind, access_enabled=False) is None


@pytest.mark.parametrize("bind", ["0.0.0.0", "::", "192.0.2.7", "2001:db8::1", "profiles.example", ""])
def test_non_loopback_bind_gets_a_warning_unless_access_control_is_enabled(bind: str) -> None:
    problem = open_to_others(bind, access_enabled=False)
    assert problem is not None
    assert "PHLARE_ACCESS_ENABLED=1" in problem.hint
    assert open_to_others(bind, access_enabled=True) is None


def test_up_warns_before_starting_anything(tmp_path: Path) -> None:
    with socket.socket() as taken:
        taken.bind(("0.0.0.0", 0))
        taken.listen()
        port = taken.getsockname()[1]
        environment = {**launcher.clean_environment(), "PHLARE_DATA_DIR": str(tmp_path)}
        ended = launcher.manage(["up", "--bind=0.0.0.0", f"--port={port}", "--grpc-port=0"], environment)
    assert ended.returncode != 0
    assert "Warning: The server listens on 0.0.0.0 and access control is off" in ended.stdout


@pytest.mark.parametrize(
    ("variables", "warned"),
    [
        pytest.param({}, False, id="the defaults"),
        pytest.param({"PHLARE_BIND": "0.0.0.0"}, True, id="bound elsewhere"),
        pytest.param({"PHLARE_GRPC_BIND": "::"}, True, id="gRPC is"),
        pytest.param({"PHLARE_GRPC_BIND": "::", "PHLARE_GRPC_PORT": "0"}, False, id="there is no gRPC"),
        pytest.param({"PHLARE_BIND": "0.0.0.0", "PHLARE_ACCESS_ENABLED": "1"}, False, id="bound elsewhere and asking"),
    ],
)
def test_check_warns_and_is_not_an_error(tmp_path: Path, variables: dict[str, str], warned: bool) -> None:
    environment = {**launcher.clean_environment(), "PHLARE_DATA_DIR": str(tmp_path), **variables}
    ended = launcher.manage(["check", "--tag", "phlare"], environment)
    assert ended.returncode == 0, ended.stderr
    assert ("phlare.W002" in ended.stderr) is warned
