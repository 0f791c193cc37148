"""The project installed with pip outside any checkout, and the server that it starts."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import sysconfig
import tomllib
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cache
from importlib.metadata import distribution
from pathlib import Path
from urllib.parse import urlencode

from ingest.jit import kernel_cache
from tests.support.clients.toolchains import cached_build
from tests.support.cluster.cluster import ROOT, clean_environment, free_port
from tests.support.waiting import HANG_SECONDS, wait_for

START_SECONDS = 900.0
#: Packages larger than this are not reinstalled.
LINKED_BYTES = 100_000


def copy_of_the_checkout(folder: Path) -> Path:
    """Copy the files that git would commit into a new repository, so that a build leaves nothing in the checkout."""
    listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    names = subprocess.run(listing, cwd=ROOT, capture_output=True, check=True).stdout
    present = b"".join(name + b"\0" for name in names.split(b"\0") if name and (ROOT / os.fsdecode(name)).exists())
    packed = subprocess.run(
        ["tar", "--create", "--null", "--files-from=-"], cwd=ROOT, input=present, capture_output=True, check=True
    )
    folder.mkdir()
    subprocess.run(["tar", "--extract"], cwd=folder, input=packed.stdout, check=True)
    for command in (["init", "--quiet"], ["add", "."], ["commit", "--quiet", "--message=all"]):
        identity = ["-c", "user.name=test", "-c", "user.email=test@localhost"]
        subprocess.run(["git", *identity, *command], cwd=folder, check=True)
    return folder


def build_backend() -> Path:
    """Return the folder of the build backends, which pip would otherwise reinstall for each build."""
    projects = (tomllib.loads((folder / "pyproject.toml").read_text("utf-8")) for folder in (ROOT, ROOT / "server"))
    requires = [name for project in projects for name in project["build-system"]["requires"]]

    def install(folder: Path) -> None:
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", f"--target={folder}", *requires], check=True)

    return cached_build("build-backend", "\n".join([sys.version, *requires]).encode(), install)


def wheel(project: Path, target: Path) -> Path:
    """Build the distribution of the folder ``project`` into ``target``, which has no other wheel."""
    options = ["--quiet", "--no-deps", "--no-build-isolation", f"--wheel-dir={target}"]
    variables = {**os.environ, "PYTHONPATH": str(build_backend())}
    subprocess.run([sys.executable, "-m", "pip", "wheel", *options, str(project)], env=variables, check=True)
    (built,) = target.glob("*.whl")
    return built


@dataclass
class Installation:
    """A virtual environment with a private home directory."""

    folder: Path
    port: int = field(default_factory=free_port)

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables for every command."""
        return {
            **clean_environment(),
            "PATH": f"{self.bin}{os.pathsep}{os.environ['PATH']}",
            "XDG_DATA_HOME": str(self.folder / "share"),
            "XDG_CACHE_HOME": str(self.folder / "cache"),
            "PIP_CACHE_DIR": _pip_cache(),
            # Most modules of most packages are never loaded: compiling them all takes longer than the test.
            "PIP_COMPILE": "0",
            # The same code as in the checkout: its kernels need not be compiled again.
            "NUMBA_CACHE_DIR": str(kernel_cache.root()),
            "PHLARE_URL": self.url,
        }

    @property
    def bin(self) -> Path:
        """The virtual environment's ``bin`` directory."""
        return self.folder / "env" / "bin"

    @property
    def packages(self) -> Path:
        """The site-packages folder."""
        (found,) = (self.folder / "env" / "lib").glob("python*/site-packages")
        return found

    @property
    def url(self) -> str:
        """The server's URL."""
        return f"http://127.0.0.1:{self.port}"

    def install(self, *sources: str) -> None:
        """Recreate the environment with ``sources``.

        The server's largest dependencies and pip are linked from the tests' environment, because unpacking them takes
        minutes.
        """
        options = ["--clear", "--without-pip"]
        subprocess.run([sys.executable, "-m", "venv", *options, str(self.folder / "env")], check=True)
        ours = Path(sysconfig.get_path("purelib"))
        for name in _top_level(LINKED_BYTES):
            (self.packages / name).symlink_to(ours / name)
        self.run("python", "-m", "pip", "install", "--quiet", *sources)

    def install_again(self, *arguments: str, **variables: str) -> None:
        """Reinstall distributions from other sources, which must have the same dependencies."""
        needed = self._requirements()
        options = ("--quiet", "--no-deps", "--force-reinstall")
        self.run("python", "-m", "pip", "install", *options, *arguments, **variables)
        assert self._requirements() == needed

    def files(self) -> set[str]:
        """Return the files and commands of both distributions, each with the hash of its content."""
        records = (record.read_text("utf-8") for record in self.packages.glob("phlareweb*.dist-info/RECORD"))
        return {line for record in records for line in record.splitlines() if ".dist-info/" not in line}

    def _requirements(self) -> str:
        code = "from importlib.metadata import requires; print(requires('phlareweb'), requires('phlareweb-server'))"
        return self.run("python", "-c", code)

    def run(self, program: str, *arguments: str, code: int = 0, **variables: str) -> str:
        """Run a command in an empty folder; returns all it printed."""
        work = self.folder / "empty"
        work.mkdir(exist_ok=True)
        done = subprocess.run(
            [str(self.bin / program), *arguments],
            cwd=work,
            env={**self.environment, **variables},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=START_SECONDS,
        )
        assert done.returncode == code, f"{program} {arguments}: {done.stdout[-3000:]}"
        assert not list(work.iterdir()), "commands leave nothing where they are run"
        return done.stdout

    @contextmanager
    def up(self, *arguments: str, **variables: str) -> Iterator[None]:
        """Run ``phlareweb up`` for the duration of the block."""
        log = self.folder / "up.log"
        with log.open("wb") as output:
            process = subprocess.Popen(
                [str(self.bin / "phlareweb"), "up", f"--port={self.port}", "--grpc-port=0", *arguments],
                cwd=self.folder,
                env=self.environment | variables,
                stdout=output,
                stderr=subprocess.STDOUT,
            )
        try:
            wait_for(lambda: process.poll() is not None or self.is_ready(), f"{log} says it is ready", START_SECONDS)
            assert process.poll() is None, log.read_text()[-4000:]
            yield
        finally:
            process.send_signal(signal.SIGINT)
            process.wait(HANG_SECONDS)

    def is_ready(self) -> bool:
        """Whether the server accepts pushes."""
        try:
            return self.get("/ready")[0] == 200
        except OSError:
            return False

    def get(self, path: str) -> tuple[int, str]:
        """Return status and text of a page."""
        try:
            with urllib.request.urlopen(f"{self.url}{path}", timeout=HANG_SECONDS) as response:
                return response.status, response.read().decode("utf-8", "replace")
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode("utf-8", "replace")

    def functions(self, service: str) -> set[str]:
        """Return the names in the flame graph of a service."""
        request = {
            "query": f'{{service_name="{service}"}}',
            "profile_type": "process_cpu:cpu:nanoseconds:cpu:nanoseconds",
            "from": "now-2h",
        }
        status, body = self.get(f"/api/v1/flamegraph?{urlencode(request)}")
        return set(json.loads(body)["names"]) if status == 200 else set()

    def wait_for_function(self, service: str, name: str) -> None:
        """Wait until a function is in the flame graph."""
        wait_for(lambda: name in self.functions(service), f"{name} is in the graph of {service}")


def _top_level(larger_than: int) -> set[str]:
    """Return the site-packages entries of pip and of the server's larger dependencies."""
    # A pin with a marker is not installed everywhere.
    names = re.findall(r"^([\w.-]+)\S*==[^;\s]+$", (ROOT / "requirements.txt").read_text("utf-8"), re.MULTILINE)
    packages = [distribution(name).files or [] for name in names]
    large = [files for files in packages if sum(file.size or 0 for file in files) > larger_than]
    large.append(distribution("pip").files or [])
    return {file.parts[0] for files in large for file in files if file.parts[0] != ".."}


@cache
def _pip_cache() -> str:
    """Return pip's real cache folder, regardless of the overridden home directory."""
    request = subprocess.run([sys.executable, "-m", "pip", "cache", "dir"], capture_output=True, text=True)
    return request.stdout.strip()
