"""A command says which installation it works on if that could surprise, and prints any name in any locale."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.launcher import ROOT, clean_environment, manage

pytestmark = pytest.mark.integration

#: Runs a command as if the folder in the first argument were /etc/phlareweb, on a host where `up` has never run.
ON_SYSTEMD_HOST = """
import pathlib, sys
from phlareweb.host import data_dir
from phlareweb.server.host import service_settings
folder = service_settings.FOLDER = pathlib.Path(sys.argv.pop(1))
data_dir.default_data_dir = lambda: folder / "default"
from phlareweb.entry import phlareweb
phlareweb()
"""


def test_a_bare_command_on_a_systemd_host_works_on_the_units_database(tmp_path: Path) -> None:
    url = f"sqlite://{tmp_path}/cluster.sqlite3"
    units = Cluster(tmp_path / "units", environment={"PHLARE_DATABASE_URL": url})
    units.manage("migrate")
    units.manage("tokens", "create", "anonymous", "--name=agents", "--scope=push")
    (tmp_path / "phlareweb.env").write_text(f"PHLARE_DATA_DIR={units.data_dir}\nNUMBA_CACHE_DIR={tmp_path}/kernels\n")
    (tmp_path / "secrets.env").write_text(f"PHLARE_DATABASE_URL={url}\n")
    command = [sys.executable, "-c", ON_SYSTEMD_HOST, str(tmp_path), "tokens", "list"]
    environment = {**clean_environment(), "XDG_CACHE_HOME": str(tmp_path)}  # hides the other tests' servers

    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
    assert "'agents'" in done.stdout
    assert f"Using the settings in {tmp_path}" in done.stderr

    (tmp_path / "host.env").mkdir()
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True)
    assert done.returncode == 1
    assert "host.env cannot be read" in done.stderr
    assert not (tmp_path / "default").exists()


def test_a_command_says_that_no_server_has_used_its_database(tmp_path: Path) -> None:
    environment = {**clean_environment(), "PHLARE_DATA_DIR": str(tmp_path / "typo")}
    for command in (["migrate"], ["backup", str(tmp_path / "backup")]):
        assert f"{tmp_path / 'typo'}, where no server has run yet" in manage(command, environment).stderr


@pytest.mark.release
def test_names_with_accents_are_printed_in_an_ascii_locale(tmp_path: Path) -> None:
    installation = Cluster(tmp_path / "data")
    installation.manage("migrate")
    rules = "groups: [{name: café, rules: [{alert: Lent, expr: vector(1), annotations: {summary: Ça traîne 🐌}}]}]"
    (tmp_path / "rules.yaml").write_text(rules, encoding="utf-8")
    installation.manage("rules", "load", str(tmp_path / "rules.yaml"))
    installation.manage("tokens", "create", "anonymous", "--name=zoë", "--scope=push")
    ascii_locale = {"LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    environment = {**clean_environment(), **ascii_locale, "PHLARE_DATA_DIR": str(installation.data_dir)}

    def output(*arguments: str) -> str:
        command = [sys.executable, "manage.py", *arguments]
        return subprocess.run(command, cwd=ROOT, env=environment, stdout=subprocess.PIPE, check=True).stdout.decode()

    assert output("rules", "show") == installation.manage("rules", "show")
    assert "zo\\xeb" in output("tokens", "list")
