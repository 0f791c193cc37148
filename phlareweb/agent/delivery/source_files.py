"""Reads Python files and templates, but only if they still contain the code that a running process has loaded."""

from __future__ import annotations

import ast
import hashlib
import os
import re
import stat
import struct
import sys
import warnings
import zlib
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import cached_property, lru_cache
from importlib.util import decode_source
from typing import NamedTuple

MAX_FILE_BYTES = 512 * 1024
#: A longer function is split into excerpts of this many lines.
MAX_EXCERPT_LINES = 60
MAX_LINE_CHARS = 200
CHECKSUM_BYTES = 4
_TEMPLATE_SUFFIXES = (".html", ".htm", ".j2", ".jinja", ".jinja2")
_MAX_LINK_DEPTH = 8
_DIGEST_BYTES = 8
_DEFINITION = re.compile(r"\s*(?=@|(?:async +)?def |class )")
#: The fields of a syntax node that can contain statements, in the order of the source.
_BLOCK_FIELDS = ("body", "cases", "handlers", "orelse", "finalbody")
_FUNCTION_NAME = re.compile(r"def\s+(?=(\w+))")


class Excerpt(NamedTuple):
    """Consecutive lines of a source file."""

    first_line: int
    text: str


class SourceRequest(NamedTuple):
    """Identifies the process whose source files are to be read."""

    loaded_after_ns: int  #: the Unix time after which the process loaded its code; 0 if it sends no source text
    uid: int
    gid: int
    packages: tuple[str, ...] = ()  #: see ``AgentConfig.packages``


class _Scope(NamedTuple):
    name: str  #: the function's name; empty for any other statement at the top level or in a class
    first_line: int
    last_line: int


class SourceFile:
    """One version of a source file."""

    def __init__(self, content: bytes, is_template: bool = False) -> None:
        self._content, self._is_template = content, is_template
        self.digest = hashlib.blake2b(content, digest_size=_DIGEST_BYTES).hexdigest()
        self._parsed: dict[range, list[_Scope]] = {}  #: by block
        self._found: dict[tuple[str, int], _Scope | None] = {}  #: by name and line
        self._excerpts: dict[tuple[int, int], Excerpt] = {}  #: by first and last line

    def excerpt(self, function: str, line: int) -> Excerpt | None:
        """Return the source text around a frame. ``function`` is the frame's qualified function name.

        The text is normally the function itself. For a lambda, a comprehension or module-level code, it is the
        enclosing function or statement, and for a template it is the line alone. Returns None if the file does not have
        that function at ``line``.
        """
        if not 0 < line <= len(self._lines):
            return None
        if self._is_template:
            return self._excerpt(line, line)
        name = function.rpartition(".")[2]
        if (name, line) not in self._found:
            self._found[name, line] = self._scope_at(name, line)
        if (scope := self._found[name, line]) is None:
            return None
        if name == "<module>" and scope.name:  # the module only defines the function, and does not run its body
            return self._excerpt(line, line)
        first = line - (line - scope.first_line) % MAX_EXCERPT_LINES
        return self._excerpt(first, min(scope.last_line, first + MAX_EXCERPT_LINES - 1))

    def line(self, number: int) -> str:
        """Return the text of one line, or an empty string if the file does not have it."""
        return _shortened(self._lines[number - 1]) if 0 < number <= len(self._lines) else ""

    def async_with_lines(self, line: int) -> list[int]:
        """Return the line of each ``async with`` manager around a line in its function, the outermost first."""
        found: list[int] = []
        for node in ast.walk(self._tree):  # parents come before their children
            if isinstance(node, ast.stmt) and node.lineno <= line <= (node.end_lineno or 0):
                if isinstance(node, ast.AsyncFunctionDef):
                    found = []
                elif isinstance(node, ast.AsyncWith):
                    found += [item.context_expr.lineno for item in node.items]
        return found

    def comprehensions_in(self, line: int) -> list[tuple[int, int]]:
        """Return the first and the last column of each comprehension that is wholly in a line, in bytes."""
        return self._comprehensions.get(line, [])

    def checksums(self) -> bytes:
        """Return ``CHECKSUM_BYTES`` for each line, which ignore its indentation."""
        values = list(map(zlib.crc32, map(bytes.strip, self._content.splitlines())))
        return struct.pack(f"<{len(values)}I", *values)

    @cached_property
    def _lines(self) -> list[str]:
        """The file's lines; empty if the file cannot be decoded."""
        try:
            return decode_source(self._content).split("\n")
        except (SyntaxError, ValueError):
            return []

    @cached_property
    def _tree(self) -> ast.Module:
        """The syntax tree; empty if this Python cannot parse the file."""
        try:
            with warnings.catch_warnings(action="ignore"):
                return ast.parse("\n".join(self._lines))
        except (SyntaxError, ValueError, RecursionError, MemoryError):
            return ast.Module([], [])

    @cached_property
    def _comprehensions(self) -> dict[int, list[tuple[int, int]]]:
        found: dict[int, list[tuple[int, int]]] = {}
        for node in ast.walk(self._tree):
            if isinstance(node, ast.ListComp | ast.SetComp | ast.DictComp) and node.lineno == node.end_lineno:
                found.setdefault(node.lineno, []).append((node.col_offset, node.end_col_offset or 0))
        return found

    @cached_property
    def _function_names(self) -> set[str]:
        return set(_FUNCTION_NAME.findall("\n".join(self._lines)))

    def _excerpt(self, first: int, last: int) -> Excerpt:
        if (first, last) not in self._excerpts:
            self._excerpts[first, last] = Excerpt(first, "\n".join(map(_shortened, self._lines[first - 1 : last])))
        return self._excerpts[first, last]

    def _scope_at(self, name: str, line: int) -> _Scope | None:
        """Return the innermost scope around ``line`` that can contain the code called ``name``."""
        if not name.startswith("<") and name not in self._function_names:  # the body of a class
            return None
        for block in _blocks_around(self._lines, line - 1):
            if block not in self._parsed:
                self._parsed[block] = _parse_block(self._lines, block)
            for scope in reversed(self._parsed[block]):
                if scope.first_line <= line <= scope.last_line and (name == scope.name or name.startswith("<")):
                    return scope
        return None


def _shortened(line: str) -> str:
    return line if len(line) <= MAX_LINE_CHARS else f"{line[:MAX_LINE_CHARS]}…"


def _blocks_around(lines: Sequence[str], index: int) -> Iterator[range]:
    """Yield the line indexes of each definition that seems to contain a line, innermost first, and then of the file.

    Parsing a large module takes tens of milliseconds, so definitions are found by blank lines and indentation. If that
    cuts through a string or brackets, the block does not parse, and the caller goes on to the next one.
    """
    outer_limit = sys.maxsize
    for start in range(index, 0, -1):
        if (found := _DEFINITION.match(lines[start])) and found.end() < outer_limit and _begins_paragraph(lines, start):
            indent = outer_limit = found.end()
            dedented = (end for end in range(start + 1, len(lines)) if lines[end][: indent + 1].strip())
            block = range(start, next((end for end in dedented if _begins_paragraph(lines, end)), len(lines)))
            if index in block:
                yield block
            if not indent:
                break
    yield range(len(lines))


def _begins_paragraph(lines: Sequence[str], index: int) -> bool:
    """Return whether a line is the first code after a blank line or a colon. It then cannot follow a decorator."""
    before = (lines[earlier].strip() for earlier in range(index - 1, -1, -1))
    previous = next((text for text in before if not text.startswith("#")), "")
    return lines[index].lstrip()[0] != "#" and previous[-1:] in ("", ":")


def _parse_block(lines: Sequence[str], block: range) -> list[_Scope]:
    """Return the scopes in a block, outermost first; none if it does not parse. Only a whole file has statements."""
    # The padding preserves the line numbers.
    header = "if True:" if block.start and lines[block.start][0].isspace() else ""
    text = header + "\n" * block.start + "\n".join(lines[block.start : block.stop])
    try:
        with warnings.catch_warnings(action="ignore"):  # warnings would go to the program's stderr
            return _scopes(ast.parse(text), is_top_level=not block.start)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return []


def _scopes(parent: ast.AST, is_top_level: bool) -> list[_Scope]:
    scopes = []
    for node in [node for field in _BLOCK_FIELDS for node in getattr(parent, field, ())]:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            first = min(part.lineno for part in (node, *node.decorator_list))
            scopes.append(_Scope(node.name, first, node.end_lineno or first))
        elif is_top_level and isinstance(node, ast.stmt) and not isinstance(node, ast.ClassDef):
            scopes.append(_Scope("", node.lineno, node.end_lineno or node.lineno))
        if hasattr(node, "body") or isinstance(node, ast.Match):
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
        with file_permissions_of(request.uid, request.gid):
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
def file_permissions_of(uid: int, gid: int) -> Iterator[None]:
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
