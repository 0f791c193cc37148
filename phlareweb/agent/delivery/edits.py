"""Tells a working tree with uncommitted code from its commit.

The uploader runs git for this, because the program must not see a child that it did not start.

The uploader asks git for uncommitted edits. Comparing with the index would miss staged edits, and reading the commit's
tree needs a reader of pack files. The program only reads ``HEAD``, so it starts no child.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256

from phlareweb.agent.release import Checkout, read_checkout

_GIT_SECONDS = 5.0
_DIGEST_DIGITS = 6
#: A worker may fork for each job. Forks therefore reuse a result for this multiple of the time that it took.
_REUSE_FACTOR = 20
_MAX_CHECKOUTS = 1024
_STATUS = (
    *("--no-optional-locks", "-c", "core.fsmonitor=false", "status", "--porcelain=v2", "-z", "--no-renames"),
    *("--untracked-files=all", "--ignore-submodules=none", "--", ":(exclude,glob)**/site-packages/**"),
)
#: By the first letter of an entry of that output, the number of fields before its path.
_FIELDS = {b"1": 8, b"u": 10, b"?": 1}
#: Only code counts, because a program may rewrite its tracked data or reports in every run.
_CODE_PATH = re.compile(rb"\.(?:py|j2|jinja2?)\Z|(?:\A|/)(?:templates|jinja2)/")
#: Elsewhere, a template is a tracked file with a tag of Django or Jinja near its beginning.
_TEMPLATE_TAG = re.compile(rb"\{\{[-+]? ?[A-Za-z_][^{}\n\0]*\}\}|\{%[-+]? ?[a-z]+\b[^\n\0]*%\}")
_SEARCHED_BYTES = 16_384


def edit_digest(folder: str) -> str:
    """Return a digest of the Python files and templates that differ from the commit, or an empty string if none does.

    Raises OSError if git is missing, fails or takes too long.
    """
    edits = _edits(os.fsencode(folder), time.monotonic() + _GIT_SECONDS)
    digest = sha256(b"".join(path + b"\0" + edits[path] for path in sorted(edits)))
    return digest.hexdigest()[:_DIGEST_DIGITS] if edits else ""


def _edits(folder: bytes, deadline: float) -> dict[bytes, bytes]:
    """Return a digest of each edited file, and the commit of each submodule that has another one, by path."""
    edits: dict[bytes, bytes] = {}
    for entry in filter(None, _status(folder, deadline).split(b"\0")):
        if entry[:1] not in _FIELDS:  # a header
            continue
        *fields, name = entry.split(b" ", _FIELDS[entry[:1]])
        path, is_tracked = os.path.join(folder, name), entry[:1] != b"?"
        if entry[:1] == b"1" and fields[2].startswith(b"S"):
            edits |= {name + inner: digest for inner, digest in _submodule_edits(path, fields[6], deadline).items()}
        elif _CODE_PATH.search(name) or (is_tracked and _is_template(path)):
            edits[name] = _file_digest(path)  # whether the change is staged does not matter
    return edits


def _submodule_edits(folder: bytes, recorded_commit: bytes, deadline: float) -> dict[bytes, bytes]:
    checkout = read_checkout(os.fsdecode(folder)) if os.path.exists(os.path.join(folder, b".git")) else None
    if checkout is None:
        return {b"": b"missing"}
    edits = {b"/" + path: digest for path, digest in _edits(folder, deadline).items()}
    commit = checkout.commit.encode()
    return edits if recorded_commit.startswith(commit) else edits | {b"": commit}


def _status(folder: bytes, deadline: float) -> bytes:
    import subprocess  # slow to import, and not needed with a configured release

    variables = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    try:
        return subprocess.run(
            ["git", "-C", folder, *_STATUS],
            env=variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=deadline - time.monotonic(),
            check=True,
        ).stdout
    except subprocess.SubprocessError as error:
        raise OSError("git status has failed") from error


def _is_template(path: bytes) -> bool:
    if os.path.isfile(path):
        with suppress(OSError), open(path, "rb") as file:
            return _TEMPLATE_TAG.search(file.read(_SEARCHED_BYTES)) is not None
    return False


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
