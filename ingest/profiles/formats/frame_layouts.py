"""Splits the frames of collapsed stacks into function, file and line.

Two layouts are supported: py-spy's ``name (file:line)``, and the ``file:name:line`` of austin and Python's own sampling
profiler. Other layouts look similar but mean something else: perf writes Node functions as ``JS:*name
/srv/a.js:12:21``, the FlameGraph scripts append ``:file.cpp:12``, and PHP profilers write ``Class::name:31``. So frames
are split only if all frames with such a suffix have the same layout, and at least one frame names a source file.
"""

import re
from collections.abc import Callable, Iterable

#: Function, file and line. An empty file and line 0 mean unknown.
type Place = tuple[str, str, int]

_PY_SPY = re.compile(r"(.+) \((?:([^()]+?):([0-9]{1,9})|([^() ]+\.[A-Za-z0-9]+))\)")
_COLONS = re.compile(r"(.+):([^:]+):([0-9]{1,9})")

#: The ``_LIKE_*`` patterns match the frames that must fit a layout. The ``_SOURCE_OF_*`` patterns match frames that
#: name a source file, which confirms the layout.
_LIKE_PY_SPY = re.compile(r".* \([^()]+:[0-9]+\)")
_SOURCE_OF_PY_SPY = re.compile(
    r".* \((?:<[^()]+>|[^()]+\.(?:py[a-z]?|java|kt|scala|groovy|clj|js|ts|rb|php|go|rs|c|h|cc|cpp|hpp|cs|so[0-9.]*))"
    r"(?::[0-9]+)?\)"
)
_LIKE_COLONS = re.compile(r"(?!tid:[0-9]+$).*:[0-9]+")
_PYTHON = re.compile(r"(?:.*[^:]):(?=[^:]*[^:0-9])[^:/\\ ]+:[0-9]+")
_SOURCE_OF_PYTHON = re.compile(r"(?:<.+>|.+\.py[a-z]?):[^:]+:[0-9]+|[^:].*:<module>:[0-9]+")


def as_written(text: str) -> Place:
    """Treat the whole frame as the function name."""
    return text, "", 0


def of_py_spy(text: str) -> Place:
    """Parse ``name (file:line)``.

    The text in parentheses is treated as a file name only if it has a line number or a file extension.
    """
    match = _PY_SPY.fullmatch(text)
    return (match[1], match[2] or match[4], int(match[3] or 0)) if match else as_written(text)


def of_python(text: str) -> Place:
    """Parse ``file:name:line``."""
    match = _COLONS.fullmatch(text)
    return (match[2], match[1], int(match[3])) if match else as_written(text)


def layout_of(names: Iterable[str]) -> Callable[[str], Place]:
    """Detect the layout of a file's frames, and return the parser for that layout."""
    ends = [name for name in names if name.endswith((")", *"0123456789"))]
    for like, exact, source, layout in (
        (_LIKE_PY_SPY, _PY_SPY, _SOURCE_OF_PY_SPY, of_py_spy),
        (_LIKE_COLONS, _PYTHON, _SOURCE_OF_PYTHON, of_python),
    ):
        if any(source.fullmatch(name) for name in ends) and all(
            exact.fullmatch(name) for name in ends if like.fullmatch(name)
        ):
            return layout
    return as_written
