"""Builds links from frames to source lines in a repository's web interface.

A link is built only if the file is known to be in the repository. Libraries, generated code and files in unknown
folders get no link.

Links are never guessed: the server cannot see the repository, and a wrong link wastes more time than a missing one.
"""

from __future__ import annotations

import posixpath
import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import quote, urlsplit

#: URL patterns of file pages, keyed by a substring of the host name. They are appended to the repository URL.
_HOSTS: Final = {
    "github": "/blob/{revision}/{path}#L{line}",
    "gitlab": "/-/blob/{revision}/{path}#L{line}",
    "bitbucket": "/src/{revision}/{path}#lines-{line}",
    **dict.fromkeys(("gitea", "forgejo", "codeberg"), "/src/{commit_or_name}/{path}#L{line}"),
}
_PLACEHOLDER: Final = re.compile(r"\{(path|line|revision|commit_or_name)\}")
_COMMIT: Final = re.compile(r"HEAD|[0-9a-f]{7,64}", re.ASCII)

#: Common checkout folders in container images, used if no folder is configured.
_USUAL_FOLDERS: Final = ("/usr/src/app", "/workspace", "/app", "/code")

#: The top-level folders of Go's standard library. Its paths start with one in a build with ``-trimpath``.
GO_PACKAGES: Final = (
    "archive|bufio|builtin|bytes|cmp|compress|container|context|crypto|database|debug|embed|encoding|errors|expvar|flag|"
    "fmt|go|hash|html|image|index|internal|io|iter|log|maps|math|mime|net|os|path|plugin|reflect|regexp|runtime|slices|"
    "sort|strconv|strings|structs|sync|syscall|testing|text|time|unicode|unique|unsafe|weak"
)
#: Paths of installed packages and standard libraries.
_LIBRARY: Final = re.compile(
    rf"""(?:^|/)(?:(?:site|dist)-packages|node_modules|gems|\.cargo|\.rustup)/
    | (?:^|/)pkg/mod/ | @v\d                        # modules of Go
    | (?:^|/)lib(?:64)?/(?:python|ruby)[\d./] | (?:^|/)python\d+/lib/
    | (?:^|/)go[-\d.]*/(?:[\d.]+/x64/)?src/[^/.]+/  # other code there is in the folder of a host, which has a dot
    | ^(?:{GO_PACKAGES})/(?:.*/)?[^/]+\.(?:go|s)$
    | ^/rustc/ | ^/usr/(?:include|lib)/""",
    re.ASCII | re.IGNORECASE | re.VERBOSE,
)
#: The JVM reports file names without their folders.
_WITHOUT_FOLDER: Final = re.compile(r"[^/]+\.(?:java|kt|scala|groovy|clj)", re.ASCII)
#: Matches ``pages/[id].tsx``, but not ``<string>`` or ``[kernel]``.
_FILE: Final = re.compile(r"(?![<\[]).*\.\w+")
_SCHEME: Final = re.compile(r"[A-Za-z][\w+.-]+:", re.ASCII)  #: at least two characters, to exclude drive letters
_GIT_OVER_SSH: Final = re.compile(r"[\w.-]+@([\w.-]+):(?!/)(.+)", re.ASCII)


@dataclass(frozen=True, slots=True)
class Repository:
    """The source repository of a service."""

    #: A web or git URL, or a URL pattern for file pages with ``{path}``, ``{line}`` and ``{revision}``.
    address: str
    revision: str = ""  #: commit, tag or branch; empty for the default branch
    root_path: str = ""  #: repository folder to which the paths in profiles are relative
    folder: str = ""  #: path of that folder on the profiled hosts


def source_address(repository: Repository, path: str, line: int) -> str | None:
    """Return the HTTP(S) URL of a source line that a profile refers to, or None if no link can be built.

    A line number of 0 means that the line is unknown.
    """
    pattern, file = page_pattern(repository.address), path_in_repository(repository, path)
    if pattern is None or file is None:
        return None
    before, _, fragment = pattern.partition("#")
    if line < 1 and "{line}" in fragment:
        pattern = before
    revision = quote(repository.revision or "HEAD")
    values = {
        "path": quote(file),
        "line": str(max(line, 1)),
        "revision": revision,
        "commit_or_name": f"commit/{revision}" if _COMMIT.fullmatch(revision) else revision,
    }
    return _PLACEHOLDER.sub(lambda placeholder: values[placeholder[1]], pattern)


def page_pattern(address: str) -> str | None:
    """Return the URL pattern of a repository's file pages, or None if it is unknown."""
    if "{path}" not in address:
        page = repository_web_url(address) or ""
        host = urlsplit(page).netloc
        return next((page + pattern for part, pattern in _HOSTS.items() if part in host), None)
    try:
        parts = urlsplit(address)
    except ValueError:
        return None
    # A placeholder in the host would let a profile link to any site.
    return address if parts.scheme in ("http", "https") and parts.netloc and "{" not in parts.netloc else None


def repository_web_url(text: str) -> str | None:
    """Convert any git remote URL to the repository's web URL, without credentials. Return None if it is invalid."""
    text = text.strip()
    if over_ssh := _GIT_OVER_SSH.fullmatch(text):
        text = f"ssh://{over_ssh[1]}/{over_ssh[2]}"
    try:
        parts = urlsplit(text if "://" in text else f"https://{text}")
        host, port = parts.hostname or "", parts.port
    except ValueError:
        return None
    if parts.scheme not in ("http", "https", "ssh", "git") or not re.fullmatch(r"[\w.-]+", host, re.ASCII):
        return None
    path = quote(parts.path.rstrip("/").removesuffix(".git"), safe="/%~+")
    if parts.scheme in ("ssh", "git"):
        return f"https://{host}{path}"
    return f"{parts.scheme}://{host}{f':{port}' if port else ''}{path}"


def path_in_repository(repository: Repository, path: str) -> str | None:
    """Return a file's path relative to the repository root.

    Returns None if the file is outside the repository or its relative path cannot be determined.
    """
    path = path.removeprefix("file://").replace("\\", "/")
    if not _FILE.fullmatch(path) or _SCHEME.match(path) or _WITHOUT_FOLDER.fullmatch(path) or _LIBRARY.search(path):
        return None
    path = posixpath.normpath(path)
    return None if path.startswith("../") else _path_in_repository(repository, path)


def _path_in_repository(repository: Repository, path: str) -> str | None:
    is_absolute = path.startswith("/") or path[1:2] == ":"
    name = "" if "{path}" in repository.address else (repository_web_url(repository.address) or "").partition("://")[2]
    if name and f"{name}/" in path:
        # A Go module path is the repository URL, followed by the major version from v2 on.
        return re.sub(r"^v\d+/", "", path.split(f"{name}/", 1)[1])
    folders = (repository.folder,) if repository.folder else _USUAL_FOLDERS
    inside = next((rest for folder in folders if (rest := _below(folder, path))), None if is_absolute else path)
    if inside is not None:
        return posixpath.normpath(posixpath.join(repository.root_path.strip("/"), inside))
    checkout = f"/{posixpath.basename(name)}/"
    return path.split(checkout, 1)[1] if name and not repository.folder and checkout in path else None


def _below(folder: str, path: str) -> str:
    """Return ``path`` relative to ``folder``, or an empty string if the path is outside that folder."""
    folder = folder.replace("\\", "/").rstrip("/") + "/"
    return path[len(folder) :] if path.startswith(folder) else ""
