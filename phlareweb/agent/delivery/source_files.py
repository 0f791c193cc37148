"""Reads Python files and templates, but only if they still contain the code that a running process has loaded."""

from __future__ import annotations

import ast
import hashlib
import os
import stat
import warnings
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property, lru_cache
from importlib.util import decode_source
from typing import NamedTuple

MAX_FILE_BYTES = 512 * 1024
#: A longer function is split into excerpts of this many lines.
MAX_EXCERPT_LINES = 60
MAX_LINE_CHARS = 200
_TEMPLATE_SUFFIXES = (".html", ".htm", ".j2", ".jinja", ".jinja2")
_MAX_LINK_DEPTH = 8
_DIGEST_BYTES = 8


class Excerpt(NamedTuple):
    """Consecutive lines of a source file."""

    first_line: int
    text: str


class SourceRequest(NamedTuple):
    """Identifies the process whose source files are to be read."""

    loaded_after_ns: int  #: the Unix time after which the process loaded its code; 0 if it sends no source text
    uid: int
    gid: int


class _Scope(NamedTuple):
    name: str  #: the function's name; empty for any other statement at the top level or in a class
    first_line: int
    last_line: int


class SourceFile:
    """One version of a source file."""

    def __init__(self, content: bytes, is_template: bool = False) -> None:
        self._content, self._is_template = content, is_template
        self.digest = hashlib.blake2b(content, digest_size=_DIGEST_BYTES).hexdigest()

    def excerpt(self, function: str, line: int) -> Excerpt | None:
        """Return the source text around a frame. ``function`` is the frame's qualified function name.

        The text is normally the function itself. For a lambda, a comprehension or module-level code, it is the
        enclosing function or statement, and for a template it is the line alone. Returns None if the file does not have
        that function at ``line``.
        """
        lines, scopes = self._parsed
        if self._is_template:
            return Excerpt(line, lines[line - 1]) if 0 < line <= len(lines) else None
        name = function.rpartition(".")[2]
        around = [one for one in scopes if one.first_line <= line <= one.last_line]
        scope = next((one for one in reversed(around) if name == one.name or name.startswith("<")), None)
        if scope is None:
            return None
        if name == "<module>" and scope.name:  # the module only defines the function, and does not run its body
            return Excerpt(line, lines[line - 1])
        first = line - (line - scope.first_line) % MAX_EXCERPT_LINES
        return Excerpt(first, "\n".join(lines[first - 1 : min(scope.last_line, first + MAX_EXCERPT_LINES - 1)]))

    @cached_property
    def _parsed(self) -> tuple[list[str], list[_Scope]]:
        """The file's lines and its scopes, outermost first. Both are empty if the file cannot be parsed."""
        try:
            with warnings.catch_warnings(action="ignore"):  # warnings would go to the program's stderr
                text = decode_source(self._content)
                module = ast.parse("" if self._is_template else text)
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return [], []
        lines = [line if len(line) <= MAX_LINE_CHARS else f"{line[:MAX_LINE_CHARS]}…" for line in text.split("\n")]
        return lines, _scopes(module, is_top_level=True)


def _scopes(parent: ast.AST, is_top_level: bool) -> list[_Scope]:
    scopes = []
    for node in ast.iter_child_nodes(parent):
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            first = min(one.lineno for one in (node, *node.decorator_list))
            scopes.append(_Scope(node.name, first, node.end_lineno or first))
        elif is_top_level and isinstance(node, ast.stmt) and not isinstance(node, ast.ClassDef):
            scopes.append(_Scope("", node.lineno, node.end_lineno or node.lineno))
        if not isinstance(node, ast.expr):
            scopes += _scopes(node, is_top_level and isinstance(node, ast.ClassDef))
    return scopes


def read_source(request: SourceRequest, path: str) -> SourceFile | None:
    """Read a source file that a process has loaded.

    Returns None if the file is too large or the process has no permission to read it. Also returns None if the file has
    changed since the process started, because the process may then be running different code.
    """
    if not (os.path.isabs(path) and path.endswith((".py", *_TEMPLATE_SUFFIXES))):
        return None
    try:
        with _file_permissions_of(request.uid, request.gid):
            status = os.stat(path)
            if not stat.S_ISREG(status.st_mode) or status.st_size > MAX_FILE_BYTES:
                return None
            found = _read(path, request.uid, status.st_ino, status.st_ctime_ns)
            # Checked after reading, so that a concurrent write is noticed.
            changed_ns = max(os.stat(path).st_ctime_ns, _redirected_ns(path))
        return found if changed_ns <= request.loaded_after_ns else None
    except (OSError, ValueError):
        return None


@contextmanager
def _file_permissions_of(uid: int, gid: int) -> Iterator[None]:
    """Make this thread access files as the given user. Raises PermissionError if that is not possible.

    If a server starts as root, its uploader also serves the server's unprivileged workers. The uploader must not
    disclose files that those workers cannot read themselves.
    """
    if uid in (0, os.geteuid()):
        yield
        return
    import ctypes

    libc = ctypes.CDLL(None)
    previous_gid, previous_uid = libc.setfsgid(gid), libc.setfsuid(uid)
    try:
        if libc.setfsuid(-1) != uid:  # setfsuid reports no errors, but returns the current id for an invalid one
            raise PermissionError(f"cannot access files as user {uid}")
        yield
    finally:
        libc.setfsuid(previous_uid)
        libc.setfsgid(previous_gid)


@lru_cache(maxsize=1024)
def _read(path: str, _uid: int, _inode: int, _changed_ns: int) -> SourceFile:
    with open(path, "rb") as file:
        return SourceFile(file.read(MAX_FILE_BYTES), path.endswith(_TEMPLATE_SUFFIXES))


def _redirected_ns(path: str, depth: int = 0) -> int:
    """Return the last time that a symlink or folder in ``path`` was replaced.

    Rolling back a deployment replaces such a symlink or folder. The restored files have old timestamps, so their own
    timestamps do not reveal the change.
    """
    latest_ns = 0
    while (parent := os.path.dirname(path)) != path:
        status = os.lstat(path)
        if stat.S_ISLNK(status.st_mode) and depth < _MAX_LINK_DEPTH:
            target_ns = _redirected_ns(os.path.join(parent, os.readlink(path)), depth + 1)
            latest_ns = max(latest_ns, status.st_ctime_ns, target_ns)
        elif status.st_ctime_ns != status.st_mtime_ns:  # a new entry sets both of a folder's times, a rename only ctime
            latest_ns = max(latest_ns, status.st_ctime_ns)
        path = parent
    return latest_ns
