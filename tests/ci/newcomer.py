"""Follows the README as a new user does: ``make newcomer``.

It runs ``make up`` and ``make test`` in a fresh copy of the checkout, without root or caches, in a folder whose name
has a space, and in a time zone with an odd offset. Only the standard library is imported.
"""

import os
import pwd
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.ci.stages import ROOT

#: 12 hours and 45 minutes ahead of UTC, or one more in its summer.
TIME_ZONE = "Pacific/Chatham"
START_SECONDS, STOP_SECONDS = 900.0, 180.0
#: The processes of a finished command get this long to exit.
EXIT_SECONDS = 15.0
#: The variables of the developer, of CI and of the outer make. Those for package indexes and proxies are passed on.
_NOT_INHERITED = ("PHLARE_", "PYTHON", "PYTEST_", "XDG_", "NUMBA_", "MAKE", "MFLAGS", "ARGS", "NO_SKIPS", "NOT_TESTED")
_WARNING = re.compile(r"Warning\b|warnings summary|Traceback")
_PROFILE_TYPE = "process_cpu:samples:count::"


def processes_from(folder: Path) -> dict[int, str]:
    """Return the command lines, by process id, of the running programs whose executable is below ``folder``."""
    found = {}
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):  # it has exited, or belongs to another user
            if (process / "exe").readlink().is_relative_to(folder):
                found[int(process.name)] = (process / "cmdline").read_text().replace("\0", " ").strip()
    return found


class Newcomer:
    """An ordinary user with an empty home, a Python and a checkout, all below ``folder``."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._python = folder / "python"
        self._home = folder / "new user"
        self._checkout = self._home / "phlare web"
        self._account = pwd.getpwnam("nobody") if os.getuid() == 0 else None

    def install_python(self, version: str) -> None:
        conda = os.environ.get("CONDA") or "micromamba"
        options = ["--quiet", "--yes", "--override-channels", "--channel=conda-forge", f"--prefix={self._python}"]
        subprocess.run([conda, "create", *options, f"python={version}"], check=True)

    def copy_checkout(self) -> None:
        """Copy the files that the other stages test, including uncommitted ones, and commit them."""
        listing = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).split("\0"):
            if (ROOT / name).is_file():
                (self._checkout / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(ROOT / name, self._checkout / name)
        if self._account:
            self.folder.chmod(0o755)
            for path in (self._home, *self._home.rglob("*")):
                os.chown(path, self._account.pw_uid, self._account.pw_gid)
        # A garbage collection would go on in the background.
        git = ["git", "-c", "user.name=newcomer", "-c", "user.email=newcomer@example.com", "-c", "gc.auto=0"]
        for arguments in (["init", "--quiet"], ["add", "--force", "."], ["commit", "--quiet", "--message=Copy"]):
            subprocess.run([*git, *arguments], check=True, **self._process_options())

    def make_up(self) -> None:
        """Start the server, store the README's first profile, query it, and stop the server."""
        port = _free_port()
        api = f"http://127.0.0.1:{port}/api/v1"
        with subprocess.Popen(["make", "up", f"ARGS=--port {port} --grpc-port 0"], **self._process_options()) as up:
            try:
                for url, body, expected in (
                    (f"{api}/upload?service_name=hello", b"main;checkout;query 70", b"profile_ids"),
                    (f"{api}/flamegraph?profile_type={_PROFILE_TYPE}&from=now-1h", None, b"checkout"),
                ):
                    _wait_for_response(up, urllib.request.Request(url, body), expected)
            finally:
                up.send_signal(signal.SIGTERM)  # make passes it on
                try:
                    up.wait(STOP_SECONDS)
                finally:
                    up.kill()
        self._check_no_process_is_left("make up")

    def make_test(self) -> None:
        warnings = []
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, **self._process_options()}
        with subprocess.Popen(["make", "test"], **options) as tests:
            for line in tests.stdout or ():
                print(line, end="", flush=True)
                if _WARNING.search(line):
                    warnings.append(line)
        if tests.returncode:
            sys.exit("make test has failed")
        if warnings:
            sys.exit(f"make test has printed warnings:\n{''.join(warnings)}")
        self._check_no_process_is_left("make test")

    def _check_no_process_is_left(self, command: str) -> None:
        if not _wait_until(lambda: not processes_from(self.folder), EXIT_SECONDS):
            sys.exit(f"{command} has left processes behind: {processes_from(self.folder)}")

    def _process_options(self) -> dict[str, Any]:
        environment = {name: value for name, value in os.environ.items() if not name.startswith(_NOT_INHERITED)}
        environment |= {
            "HOME": str(self._home),
            "PATH": f"/usr/local/bin:{os.defpath}",
            "PYTHON": str(self._python / "bin" / "python"),
            "TZ": TIME_ZONE,
        }
        options: dict[str, Any] = {"cwd": self._checkout, "env": environment, "stdin": subprocess.DEVNULL}
        if self._account:
            environment["USER"] = environment["LOGNAME"] = self._account.pw_name
            options |= {"user": self._account.pw_uid, "group": self._account.pw_gid, "extra_groups": []}
        return options


def _free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def _wait_until(is_done: Callable[[], bool], timeout_seconds: float) -> bool:
    deadline = time.monotonic() + timeout_seconds
    while not is_done():
        if time.monotonic() > deadline:
            return False
        time.sleep(0.5)
    return True


def _wait_for_response(server: subprocess.Popen[bytes], request: urllib.request.Request, expected: bytes) -> None:
    without_proxies = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def has_response() -> bool:
        if server.poll() is not None:
            sys.exit(f"make up has exited with {server.returncode}")
        try:
            with without_proxies.open(request, timeout=60) as response:
                return expected in response.read()
        except OSError:  # the server does not listen yet, or responds with 503 while it compiles
            return False

    if not _wait_until(has_response, START_SECONDS):
        sys.exit(f"{request.full_url} has not returned {expected!r} within {START_SECONDS:.0f} s")


def main(version: str) -> None:
    with tempfile.TemporaryDirectory(prefix="newcomer-") as folder:
        newcomer = Newcomer(Path(folder).resolve())
        try:
            newcomer.install_python(version)
            newcomer.copy_checkout()
            newcomer.make_up()
            newcomer.make_test()
        finally:
            for pid in processes_from(newcomer.folder):
                with suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
    print(f"== make up and make test work on Python {version}")


if __name__ == "__main__":
    main((ROOT / ".python-version").read_text("ascii").strip())
