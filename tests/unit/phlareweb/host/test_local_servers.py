"""The servers of this machine are known while they run, and no longer."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from phlareweb.cli.context import found_url
from phlareweb.cli.server import ServerUnreachableError
from phlareweb.host import local_servers
from phlareweb.host.local_servers import AmbiguousServerError, LocalServer, meant, recorded, running
from tests.support.clients.scripted_server import ScriptedResponse, serving

MAIN = LocalServer("http://127.0.0.1:4040", "/checkout/data", "/checkout")
ONE = LocalServer("http://127.0.0.1:4041", "/tmp/one", "/checkout")
OTHER = LocalServer("http://[::1]:4042", "/tmp/other", "/other")

HEALTH = dict.fromkeys(local_servers._HEALTH_FIELDS)


@pytest.fixture(autouse=True)
def _folder_of_records(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))


def test_a_server_is_known_while_it_runs() -> None:
    with recorded(ONE), recorded(MAIN):
        assert running() == [MAIN, ONE]
    assert running() == []


@pytest.mark.parametrize(
    ("servers", "home", "found"),
    [
        pytest.param([], "/checkout", None, id="none runs"),
        pytest.param([ONE], "/elsewhere", ONE, id="the only one"),
        pytest.param([MAIN, OTHER], "/other", OTHER, id="that of the same code"),
        pytest.param([MAIN, ONE, OTHER], "/checkout", MAIN, id="that at the usual address"),
    ],
)
def test_intended_server_is_selected(servers: list[LocalServer], home: str, found: LocalServer | None) -> None:
    assert meant(servers, home) == found


def test_ambiguous_servers_are_all_named() -> None:
    with pytest.raises(
        AmbiguousServerError, match=r"PHLARE_URL=http://127.0.0.1:4041 .*\n.*PHLARE_URL=http://\[::1\]:4042"
    ):
        meant([ONE, OTHER], "/elsewhere")


def test_a_killed_server_is_forgotten() -> None:
    code = (
        "import sys, time; from phlareweb.host.local_servers import *\n"
        "with recorded(LocalServer('http://127.0.0.1:1', '/x', '/y')): print('runs', flush=True); time.sleep(60)"
    )
    with subprocess.Popen([sys.executable, "-c", code], stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        process.stdout.readline()
        assert [one.data_dir for one in running()] == ["/x"]
        os.kill(process.pid, signal.SIGKILL)
    assert running() == []


def test_unwritable_cache_directory_does_not_prevent_startup(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "file"))
    with recorded(ONE):
        assert running() == []


def test_the_admin_token_is_that_of_the_server_at_the_address(tmp_path: Path) -> None:
    (tmp_path / "admin_token").write_text("secret\n")
    server = LocalServer("http://127.0.0.1:4041", str(tmp_path), "/checkout")
    with recorded(server):
        assert local_servers.admin_token("http://localhost:4041/") == "secret"
        assert local_servers.admin_token("http://localhost:4040") == ""
        assert local_servers.admin_token("http://profiles.example:4041") == ""


def test_a_server_is_the_users_own_if_the_user_has_registered_it() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        assert not local_servers.is_own(url)
        with recorded(LocalServer(url, "/data", "/checkout")):
            assert local_servers.is_own(url), "it is starting"
            listener.listen()
            assert local_servers.is_own(url)


@pytest.mark.parametrize("document", [None, "ok", {"state": "ok"}, HEALTH])
def test_an_unregistered_listener_of_the_user_must_identify_itself(document: object) -> None:
    with serving(ScriptedResponse(200, document)) as server:
        assert local_servers.is_own(server.url) is (document is HEALTH)

    [(_, headers, body)] = server.requests
    assert ("Authorization" in headers, body) == (False, b"")


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a socket to another user")
def test_commands_do_not_use_the_listener_of_another_user(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        os.fchown(listener.fileno(), 65534, 65534)
        with recorded(LocalServer(url, "/data", "/checkout")):
            with pytest.raises(ServerUnreachableError, match="PHLARE_URL"):
                found_url()
            monkeypatch.setenv("SUDO_UID", "65534")
            assert found_url() == url
