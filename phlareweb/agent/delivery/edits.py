"""Tells a working tree with uncommitted Python code from its commit.

The uploader runs git for this, because the program must not see a child that it did not start.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256

from phlareweb.agent.release import Checkout

_GIT_SECONDS = 5.0
_DIGEST_DIGITS = 6
#: A worker may fork for each job. Forks therefore reuse a result for this multiple of the time that it took.
_REUSE_FACTOR = 20
_MAX_CHECKOUTS = 1024
#: Only Python files count, because a program may rewrite its tracked data or reports in every run.
_STATUS = (
    *("--no-optional-locks", "-c", "core.fsmonitor=false", "status", "--porcelain", "-z", "--no-renames"),
    *("--untracked-files=all", "--ignore-submodules", "--", "*.py", ":(exclude,glob)**/site-packages/**"),
)


def edit_digest(folder: str) -> str:
    """Return a digest of the Python files that differ from the commit, or an empty string if there are none.

    Raises OSError if git is missing, fails or takes too long.
    """
    import subprocess  # slow to import, and not needed with a configured release

    variables = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    try:
        status = subprocess.run(
            ["git", "-C", folder, *_STATUS],
            env=variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_GIT_SECONDS,
            check=True,
        )
    except subprocess.SubprocessError as error:
        raise OSError("git status has failed") from error
    # Each entry is two letters, a space and a path. Whether a change is staged does not matter.
    paths = sorted({entry[3:] for entry in status.stdout.split(b"\0") if entry})
    digest = sha256()
    for path in paths:
        digest.update(path + b"\0" + _file_digest(os.path.join(os.fsencode(folder), path)))
    return digest.hexdigest()[:_DIGEST_DIGITS] if paths else ""


def _file_digest(path: bytes) -> bytes:
    if os.path.isfile(path):
        with suppress(OSError), open(path, "rb") as file:
            return sha256(file.read()).digest()
    return b"missing"


class CheckoutReleases:
    """The releases of the checkouts that processes have reported."""

    def __init__(self, digest_of: Callable[[str], str] = edit_digest) -> None:
        self._digest_of = digest_of
        self._releases: dict[Checkout, str] = {}
        #: By folder and commit: the latest release, and the monotonic time until which forks reuse it.
        self._latest: dict[tuple[str, str], tuple[str, int]] = {}

    def release_of(self, checkout: Checkout, is_fork: bool) -> str:
        """Return the commit, with a suffix if it is edited. Later edits do not change the result for a checkout."""
        release = self._releases.pop(checkout, "") or self._inspect(checkout, is_fork)
        self._releases[checkout] = release
        if len(self._releases) > _MAX_CHECKOUTS:
            del self._releases[next(iter(self._releases))]  # the least recently used
        return release

    def _inspect(self, checkout: Checkout, is_fork: bool) -> str:
        release, reused_until_ns = self._latest.get((checkout.folder, checkout.commit), ("", 0))
        if is_fork and checkout.read_ns < reused_until_ns:
            return release
        release, began_ns = checkout.commit, time.monotonic_ns()
        with suppress(OSError):
            if digest := self._digest_of(checkout.folder):
                release = f"{checkout.commit}-dirty-{digest}"
        reused_until_ns = began_ns + _REUSE_FACTOR * (time.monotonic_ns() - began_ns)
        self._latest[checkout.folder, checkout.commit] = release, reused_until_ns
        return release
