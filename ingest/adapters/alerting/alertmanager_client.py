"""Access to Prometheus' Alertmanager: checks configurations with amtool, and calls the API of a running process."""

import os
import re
import shutil
import subprocess
import tempfile
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

import urllib3

from ingest.alerting.alertmanager.config import CONFIG_FILE, AlertmanagerConfig, InvalidConfigError, files_of
from ingest.querier.types import UnavailableError

_CHECK_SECONDS: Final = 30
#: Resource limits for amtool, because a few kilobytes of regular expressions can compile to gigabytes. The limits also
#: protect the tenant's Alertmanager, which loads only configurations that amtool was able to load.
_CHECK_CPU_SECONDS: Final = 2
_CHECK_BYTES: Final = 192 << 20
_OUT_OF_MEMORY: Final = re.compile(rb"^(?:fatal error|runtime\S*): .*(?:memory|pthread_create)", re.MULTILINE)
_CONNECT_SECONDS: Final = 2
#: The only environment variables that the program inherits. Other variables may contain credentials, which the
#: program's libraries would find and use.
_PASSED_ON: Final = ("PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "ZONEINFO")
#: Line numbers in errors refer to the re-serialized file, not to the file that the user wrote.
_LINE: Final = re.compile(r"\bline \d+: ")

#: Each process runs one check at a time, so that concurrent checks cannot together exceed the resource limits.
_checking = threading.Lock()


class AlertmanagerResponse(NamedTuple):
    status: int
    content_type: str
    body: bytes


def environment(folder: Path) -> Mapping[str, str]:
    """Return the environment variables for Alertmanager and amtool.

    The variables prevent both programs from using the machine's AWS role to send SNS notifications.
    """
    own = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
    return {**{name: os.environ[name] for name in _PASSED_ON if name in os.environ}, **own}


def write_config(config: AlertmanagerConfig, folder: Path, proxy_url: str = "") -> None:
    """Replace the contents of `folder` with the configuration's files. Raises InvalidConfigError and OSError."""
    files = files_of(config, proxy_url)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(0o700, parents=True)
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text, encoding="utf-8")


def check(program: str, config: AlertmanagerConfig) -> None:
    """Check a configuration with amtool.

    Raises InvalidConfigError if Alertmanager would reject the configuration, and UnavailableError if amtool cannot be
    run.
    """
    tool = shutil.which("amtool", path=Path(shutil.which(program) or program).parent) or shutil.which("amtool")
    if tool is None:
        raise UnavailableError("The configuration cannot be checked: install amtool, which comes with Alertmanager.")
    if not _checking.acquire(timeout=_CHECK_SECONDS):
        raise UnavailableError("Too many configurations are being checked; try again.")
    try:
        done = _run_check(tool, config)
    except (OSError, subprocess.TimeoutExpired) as error:
        raise UnavailableError(f"Alertmanager's amtool could not check the configuration: {error}") from error
    finally:
        _checking.release()
    if done.returncode < 0 or _OUT_OF_MEMORY.search(done.stderr):
        raise InvalidConfigError(
            f"The configuration needs more than {_CHECK_CPU_SECONDS} s of CPU time or {_CHECK_BYTES >> 20} MiB to "
            "load. Simplify its regular expressions and templates."
        )
    if done.returncode:
        why = (done.stdout.partition(b"FAILED:")[2] or done.stderr).decode(errors="replace")
        raise InvalidConfigError(
            f"Alertmanager rejects the configuration: {_LINE.sub('', ' '.join(why.split()))[:800]}"
        )


def _run_check(tool: str, config: AlertmanagerConfig) -> subprocess.CompletedProcess[bytes]:
    # A shell sets the limits, because preexec_fn is not safe in a process with threads.
    limited = f'ulimit -c 0; ulimit -t {_CHECK_CPU_SECONDS}; ulimit -d {_CHECK_BYTES >> 10}; exec "$@"'
    with tempfile.TemporaryDirectory(prefix="phlare-alertmanager-") as scratch:
        folder = Path(scratch) / "config"
        write_config(config, folder)
        return subprocess.run(
            ["/bin/sh", "-c", limited, "sh", tool, "check-config", CONFIG_FILE],
            cwd=folder,
            env={**environment(folder), "GOMAXPROCS": "1"},  # each thread's stack counts towards the data size limit
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_CHECK_SECONDS,
            check=False,
        )


def request(
    address: str, method: str, path: str, body: bytes | None = None, timeout_seconds: float = 20
) -> AlertmanagerResponse:
    """Send a request to an Alertmanager and return the response.

    Raises UnavailableError. The error message omits the URL, because the URL is secret.
    """
    timeout = urllib3.Timeout(connect=_CONNECT_SECONDS, read=timeout_seconds)
    try:
        with urllib3.PoolManager(timeout=timeout, retries=False) as pool:
            headers = {"Content-Type": "application/json"} if body else {}
            response = pool.request(method, f"{address}{path}", body=body, headers=headers, redirect=False)
    except urllib3.exceptions.HTTPError as error:
        raise UnavailableError(
            'The Alertmanager does not respond. Check that "phlareweb alertmanagers" is running.'
        ) from error
    return AlertmanagerResponse(response.status, response.headers.get("Content-Type", "text/plain"), response.data)
