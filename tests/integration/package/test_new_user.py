"""The README's commands work for a new user.

They run in a fresh copy of the checkout, without root, in a folder whose name has a space, and in a time zone with an
odd offset.
"""

import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from ingest.jit import kernel_cache
from tests.support.clients.toolchains import require
from tests.support.cluster.cluster import ROOT, free_port
from tests.support.cluster.installation import START_SECONDS, copy_of_the_checkout
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

#: 12 hours and 45 minutes ahead of UTC, or one more in its summer.
TIME_ZONE = "Pacific/Chatham"
#: The variables of the developer, of CI and of the outer make. Those for package indexes and proxies are passed on.
_NOT_INHERITED = ("PHLARE_", "DJANGO_", "PYTHON", "PYTEST_", "XDG_", "NUMBA_", "MAKE", "MFLAGS", "ARGS", "NOT_TESTED")
_PROFILE_TYPE = "process_cpu:samples:count::"


class NewUser:
    """An ordinary user with an empty home, a Python and a checkout, all below ``folder``."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._python = folder / "python"
        self._home = folder / "new user"
        self._account = pwd.getpwnam("nobody") if os.getuid() == 0 else None
        version = (ROOT / ".python-version").read_text("ascii").strip()
        options = ["--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={self._python}"]
        conda = require(os.environ.get("CONDA", "micromamba"))
        subprocess.run([conda, "create", *options, f"python={version}"], check=True)
        self._home.mkdir()
        self.checkout = copy_of_the_checkout(self._home / "phlare web")

    def make(self, *arguments: str) -> subprocess.Popen[bytes]:
        environment = {name: value for name, value in os.environ.items() if not name.startswith(_NOT_INHERITED)}
        environment |= {
            "HOME": str(self._home),
            "PATH": f"/usr/local/bin:{os.defpath}",
            "PYTHON": str(self._python / "bin" / "python"),
            "TZ": TIME_ZONE,
        }
        identity: dict[str, Any] = {}
        if account := self._account:
            self._folder.chmod(0o755)
            subprocess.run(["chown", "-R", f"{account.pw_uid}:{account.pw_gid}", self._home], check=True)
            environment["USER"] = environment["LOGNAME"] = account.pw_name
            identity = {"user": account.pw_uid, "group": account.pw_gid, "extra_groups": []}
        command = ["make", *arguments]
        return subprocess.Popen(command, cwd=self.checkout, env=environment, stdin=subprocess.DEVNULL, **identity)

    def processes(self) -> list[int]:
        """Return the ids of the running programs of this user's Python and checkout."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with suppress(OSError):  # it has exited, or belongs to another user
                if (process / "exe").readlink().is_relative_to(self._folder):
                    found.append(int(process.name))
        return found


@pytest.fixture
def user() -> Iterator[NewUser]:
    """Its folder is not pytest's, which only its owner may enter."""
    with tempfile.TemporaryDirectory(prefix="new-user-") as folder:
        user = NewUser(Path(folder).resolve())
        try:
            yield user
        finally:
            for pid in user.processes():
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)


def wait_for_response(server: subprocess.Popen[bytes], request: urllib.request.Request, expected: bytes) -> None:
    without_proxies = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def has_response() -> bool:
        assert server.poll() is None, "make up has exited"
        try:
            with without_proxies.open(request, timeout=HANG_SECONDS) as response:
                return expected in response.read()
        except OSError:  # the server does not listen yet, or responds with 503 while it compiles
            return False

    wait_for(has_response, f"{request.full_url} returns {expected!r}", START_SECONDS)


def check_make_up(user: NewUser) -> None:
    """Start the server, store the README's first profile, query it, and stop the server."""
    port = free_port()
    api = f"http://127.0.0.1:{port}/api/v1"
    with user.make("up", f"ARGS=--port {port} --grpc-port 0") as up:
        try:
            for url, body, expected in (
                (f"{api}/upload?service_name=hello", b"main;checkout;query 70", b"profile_ids"),
                (f"{api}/flamegraph?profile_type={_PROFILE_TYPE}&from=now-1h", None, b"checkout"),
            ):
                wait_for_response(up, urllib.request.Request(url, body), expected)
            assert user.processes()
        finally:
            up.terminate()  # make passes the signal on
    wait_for(lambda: not user.processes(), "all processes end")


def test_make_up_stores_and_shows_a_profile(user: NewUser) -> None:
    """The kernels are copied, because compiling them takes minutes."""
    shutil.copytree(kernel_cache.root(), user.checkout / "ingest/jit/__pycache__/kernels")

    check_make_up(user)


@pytest.mark.release
def test_make_up_and_make_test_need_no_cache(user: NewUser) -> None:
    check_make_up(user)

    assert user.make("test", "ARGS=tests/integration/test_smoke.py").wait() == 0
    wait_for(lambda: not user.processes(), "all processes end")
