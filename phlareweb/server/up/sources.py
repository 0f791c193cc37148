"""Watches the project's source files for changes, and checks them for syntax errors."""

from collections.abc import Iterable, Iterator
from pathlib import Path

#: File types that running processes cache: modules and compiled templates.
_SUFFIXES = frozenset({".py", ".html"})


class SourceWatch:
    """Detects file changes by modification time and size. Each change is reported once."""

    def __init__(self, folders: Iterable[Path]) -> None:
        self._folders = list(folders)
        self._seen = dict(self._files())

    def poll_changes(self) -> list[Path]:
        """Return the files that were changed, added or removed since the last call."""
        found = dict(self._files())
        changed = sorted(path for path, _ in found.items() ^ self._seen.items())
        self._seen = found
        return list(dict.fromkeys(changed))

    def _files(self) -> Iterator[tuple[Path, tuple[int, int]]]:
        for path in (path for folder in self._folders for path in folder.rglob("*")):
            if path.suffix in _SUFFIXES:
                try:
                    found = path.stat()
                except FileNotFoundError:  # an editor is replacing the file
                    continue
                yield path, (found.st_mtime_ns, found.st_size)


def syntax_problem(paths: Iterable[Path]) -> str | None:
    """Return the location and message of the first syntax error in ``paths``, or None. Missing files are skipped."""
    for path in paths:
        if path.suffix == ".py" and path.exists():
            try:
                compile(path.read_bytes(), path, "exec", dont_inherit=True)
            except (SyntaxError, ValueError) as error:
                return f"{path}, line {getattr(error, 'lineno', None) or 1}: {getattr(error, 'msg', error)}"
    return None
