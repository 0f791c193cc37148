"""Prometheus' Alertmanager as a program: has its tool check configurations, and talks to one that runs."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

import urllib3

from ingest.alertmanager.config import CONFIG_FILE, BadConfig, Config, files_of
from ingest.querier.types import Unavailable

_CHECK_SECONDS: Final = 30
_TIMEOUT: Final = urllib3.Timeout(connect=2, read=20)
#: All that the program gets of this process's variables: others have keys, which its libraries would find and use.
_PASSED_ON: Final = ("PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "ZONEINFO")
#: Lines are those of the file that was written anew, which its author has not seen.
_LINE: Final = re.compile(r"\bline \d+: ")


class Reply(NamedTuple):
    """An answer of Alertmanager."""

    status: int
    content_type: str
    body: bytes


def environment(folder: Path) -> Mapping[str, str]:
    """Return the variables of the program. It must not sign in to Amazon's SNS with the role of the machine."""
    own = {"HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true"}
    return {**{name: os.environ[name] for name in _PASSED_ON if name in os.environ}, **own}


def write_config(config: Config, folder: Path) -> None:
    """Make the files of a configuration the only ones in a folder. Raises BadConfig and OSError."""
    files = files_of(config)
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(0o700, parents=True)
    for name, text in files.items():
        (folder / name).write_text(text, encoding="utf-8")


def check(program: str, config: Config) -> None:
    """Raise BadConfig unless Alertmanager would take a configuration, and Unavailable if that cannot be told."""
    tool = shutil.which("amtool", path=Path(shutil.which(program) or program).parent) or "amtool"
    try:
        with tempfile.TemporaryDirectory(prefix="phlare-alertmanager-") as scratch:
            folder = Path(scratch) / "config"
            write_config(config, folder)
            done = subprocess.run(
                [tool, "check-config", CONFIG_FILE],
                cwd=folder,
                env=environment(folder),
                stdin=subprocess.DEVNULL,
                capture_output=True,
                timeout=_CHECK_SECONDS,
                check=False,
            )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise Unavailable(f"amtool, which comes with Alertmanager, cannot check the configuration: {error}") from error
    if done.returncode:
        why = (done.stdout.partition(b"FAILED:")[2] or done.stderr).decode(errors="replace")
        raise BadConfig(f"Alertmanager does not take the configuration: {_LINE.sub('', ' '.join(why.split()))[:800]}")


def request(address: str, method: str, path: str, body: bytes | None = None) -> Reply:
    """Return the answer of the Alertmanager at an address. Raises Unavailable, which does not name the address."""
    try:
        with urllib3.PoolManager(timeout=_TIMEOUT, retries=False) as pool:
            headers = {"Content-Type": "application/json"} if body else {}
            answer = pool.request(method, f"{address}{path}", body=body, headers=headers, redirect=False)
    except urllib3.exceptions.HTTPError as error:
        raise Unavailable("The tenant's Alertmanager does not answer; does `manage.py alertmanagers` run?") from error
    return Reply(answer.status, answer.headers.get("Content-Type", "text/plain"), answer.data)
