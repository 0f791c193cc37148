"""A command finds the data of the server it is meant for."""

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from phlareweb.cli.main import cli
from phlareweb.host import local_servers
from phlareweb.host.local_servers import LocalServer
from phlareweb.server.launcher import manage
from phlareweb.server.launcher.manage import choose
from tests.support.cluster.cluster import clean_environment

DEFAULT = Path("/checkout/data")
MAIN = LocalServer("http://127.0.0.1:4040", str(DEFAULT), "/checkout")
ONE = LocalServer("http://127.0.0.1:4041", "/tmp/one", "/checkout")
OTHER = LocalServer("http://[::1]:4042", "/tmp/other", "/checkout")


@pytest.fixture(autouse=True)
def _restored_umask() -> Iterator[None]:
    """A command sets the umask of its process."""
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.mark.parametrize(
    ("servers", "variables", "chosen"),
    [
        pytest.param([], {}, None, id="none runs"),
        pytest.param([MAIN, ONE], {}, MAIN, id="that of the default directory comes first"),
        pytest.param([ONE], {}, ONE, id="the only one"),
        pytest.param([MAIN, ONE], {"PHLARE_URL": "http://localhost:4041"}, ONE, id="that of the address"),
        pytest.param([ONE], {"PHLARE_URL": "https://profiles.example:4041"}, ONE, id="one elsewhere has no data here"),
        pytest.param([MAIN, ONE], {"PHLARE_DATA_DIR": "/tmp/one"}, ONE, id="that of the directory"),
        pytest.param([MAIN], {"PHLARE_DATA_DIR": "/tmp/one"}, None, id="none runs on the directory"),
    ],
)
def test_intended_server_is_selected(servers: list[LocalServer], variables: dict[str, str], chosen: object) -> None:
    assert choose(servers, DEFAULT, variables) == chosen


def test_one_of_several_servers_must_be_chosen_explicitly() -> None:
    message = choose([ONE, OTHER], DEFAULT, {})

    assert isinstance(message, str)
    assert all(f"PHLARE_DATA_DIR={one.data_dir}" in message for one in (ONE, OTHER))


def test_every_command_of_the_database_works_on_the_data_of_the_server_that_runs() -> None:
    commands = {path.stem for path in (manage.HOME / "ingest" / "management" / "commands").glob("[a-z]*.py")}
    assert commands - manage.ON_DATA == {"demo", "phlare", "restore"}, "they have an address or an empty folder"


HELP_OF_ALL = """
import contextlib, io
from django.core.management import get_commands
from phlareweb.server.launcher import manage

for name in sorted(get_commands()):
    printed = io.StringIO()
    try:
        with contextlib.redirect_stdout(printed):
            manage.run(["manage.py", name, "--help"])
    except SystemExit as ended:
        if ended.code or not printed.getvalue().lower().startswith("usage: "):
            print(name, ended.code)
print("all")
"""


@pytest.mark.parametrize(
    "variables",
    [
        {},  # several servers run
        {"PHLARE_DATA_DIR": "/dev/null/data", "PHLARE_REPLICATION_FACTOR": "three", "PHLARE_DATABASE_URL": "what://"},
    ],
)
def test_help_needs_no_server_no_data_and_no_settings(variables: dict[str, str], tmp_path: Path) -> None:
    environment = {
        **clean_environment(),
        "XDG_CACHE_HOME": str(tmp_path),
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
    }
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("XDG_CACHE_HOME", str(tmp_path))
        here = str(manage.HOME)
        with local_servers.recorded(replace(ONE, home=here)), local_servers.recorded(replace(OTHER, home=here)):
            command = [sys.executable, "-c", HELP_OF_ALL]
            ended = subprocess.run(command, cwd=here, env=environment | variables, capture_output=True, text=True)
    assert (ended.stdout, ended.stderr) == ("all\n", "")


def test_help_mentions_up_without_installed_dependencies(tmp_path: Path) -> None:
    code = "import sys; sys.argv[1:] = ['--help']; from phlareweb import entry; entry.{}()"
    bare = [sys.executable, "-S"]  # without the folders of packages
    for command in (
        [*bare, "manage.py", "--help"],
        *([*bare, "-c", code.format(name)] for name in ("phlareweb", "phlare")),
    ):
        ended = subprocess.run(command, cwd=manage.HOME, env=clean_environment(), capture_output=True, text=True)
        assert "Traceback" not in ended.stderr
        assert " up" in ended.stdout + ended.stderr


@pytest.mark.parametrize("arguments", [[], ["--help"], ["help"]])
def test_help_lists_our_commands_and_not_djangos(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    manage.run(["phlareweb", *arguments])
    listed = set(re.findall(r"^  (\w+)  +\w", capsys.readouterr().out, re.MULTILINE))
    apps = ("ingest", "phlareweb/server")
    commands = [path for app in apps for path in manage.HOME.glob(f"{app}/management/commands/[a-z]*.py")]
    ours = {path.stem for path in commands} - {"makemigrations"}
    assert listed == ours | {"createsuperuser", "changepassword"}


def test_every_client_command_has_help() -> None:
    def helps(command: click.Command, *names: str) -> None:
        shown = CliRunner().invoke(cli, [*names, "--help"], env={"PHLARE_URL": "nowhere"})
        assert (shown.exit_code, shown.output[:6].lower()) == (0, "usage:"), names
        if isinstance(command, click.Group):
            for name, inner in command.commands.items():
                helps(inner, *names, name)

    helps(cli)


def test_command_inherits_the_running_servers_variables_unless_overridden(monkeypatch: pytest.MonkeyPatch) -> None:
    server = replace(ONE, home=str(manage.HOME), variables={"PHLARE_REPLICATION_FACTOR": "1", "PHLARE_BIND": "::1"})
    seen: dict[str, str] = {}

    def execute(_argv: Sequence[str]) -> None:
        seen.update(os.environ)

    monkeypatch.setattr(os, "environ", {"PHLARE_BIND": "127.0.0.1"})
    monkeypatch.setattr(local_servers, "running", lambda: [server])
    monkeypatch.setattr("django.core.management.execute_from_command_line", execute)
    monkeypatch.setattr(manage, "_ON_ANY_VERSION", {"ring"})  # so that it reads no database

    manage.run(["manage.py", "ring", "status"])

    assert seen == {"PHLARE_BIND": "127.0.0.1", "PHLARE_REPLICATION_FACTOR": "1", "PHLARE_DATA_DIR": ONE.data_dir}
