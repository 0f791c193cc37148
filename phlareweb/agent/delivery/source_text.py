"""Selects the source text that is sent with a profile. Runs in the uploader, never in the profiled program.

The text is sent in the ``system_name`` field of pprof functions. Python frames do not otherwise use this field:

    source:<digest of the file>
    source:<digest of the file>:<first line number>\\n<text>      for hot code

The field is part of a function's identity. The server therefore stores the text like any other symbol, with the same
tenant, retention and deletion, and never merges the samples of two versions of a file.
"""

from __future__ import annotations

import re
import threading
import time
from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from functools import cache, lru_cache
from itertools import chain, islice

from phlareweb.agent.delivery.packages import installed_package
from phlareweb.agent.delivery.profiles import Frame, ProcessProfile
from phlareweb.agent.delivery.source_files import Excerpt, SourceFile, SourceRequest, read_source

#: Code is hot if it has at least this share of a profile.
HOT_SHARE = 0.01
#: The limit for all source text in one profile.
MAX_TEXT_BYTES = 32 * 1024
#: An upload waits at most this long for the source files of one profile. The remaining profiles then get no text.
_READ_SECONDS = 0.25
_LIBRARY = re.compile(r"/(?:site|dist)-packages/|/lib(?:64)?/python\d|/phlareweb/agent/")
#: Checking that a file is unchanged takes a system call per folder, and a running program hardly reloads libraries.
_LIBRARY_CHECK_SECONDS = 300.0

SystemNames = Mapping[Frame, str]


def system_names(
    profile: ProcessProfile, read: Callable[[str], SourceFile | None], packages: Container[str] = ()
) -> SystemNames:
    """Return each frame's ``system_name`` value. A frame is omitted if ``read`` returns None for its source file."""
    frames = set(chain.from_iterable([stack for stack, _ in profile.samples]))
    paths = {path for _, path, _ in frames}
    files = {path: file for path in paths if (file := read(path)) is not None}
    own_paths = {path for path in paths if not _is_library(path) or installed_package(path) in packages}
    hot = _hot_functions(profile, own_paths)
    excerpts: dict[tuple[str, str], dict[Frame, Excerpt]] = {key: {} for key in hot}
    digests, names = {path: f"source:{file.digest}" for path, file in files.items()}, {}
    for frame in frames:
        function, path, line = frame
        if path in files:
            names[frame] = digests[path]
            if (function, path) in excerpts and (excerpt := files[path].excerpt(function, line)):
                excerpts[function, path][frame] = excerpt
    free_bytes = MAX_TEXT_BYTES
    for of_function in excerpts.values():
        size = sum(len(entry.text.encode()) for entry in set(of_function.values()))
        if size <= free_bytes:
            free_bytes -= size
            for frame, excerpt in of_function.items():
                names[frame] += f":{excerpt.first_line}\n{excerpt.text}"
    return names


@lru_cache(maxsize=8192)
def _is_library(path: str) -> bool:
    return _LIBRARY.search(path) is not None


def _hot_functions(profile: ProcessProfile, own_paths: set[str]) -> list[tuple[str, str]]:
    """Return the name and file of each hot function, hottest first.

    Library functions are ranked by their self value only, so that a framework's call chain does not use up the size
    limit. The nearest own function in each stack of a call is always included, because the endpoint page lists it.
    """
    heat: Counter[tuple[str, str]] = Counter()
    nearest: set[tuple[str, str]] = set()
    for (stack, labels), values in profile.samples.items():
        own = [frame[:2] for frame in stack if frame[1] in own_paths]
        if own and any(name in ("route", "task") for name, _ in labels):
            nearest.update(islice((key for key in own if key[1].startswith("/")), 1))
        for key in {stack[0][:2], *own} if stack else ():
            heat[key] += values[0]
    least = HOT_SHARE * sum(values[0] for (stack, _), values in profile.samples.items() if stack)
    hot = {key for key, value in heat.items() if value and value >= least}
    return sorted(hot | nearest, key=lambda key: (-heat[key], key))


class SourceReader:
    """Reads source text on a separate thread, so that a slow file system or an error cannot hold up an upload."""

    def __init__(self, read: Callable[[SourceRequest, str], SourceFile | None] = read_source) -> None:
        self._read, self._read_library = read, lru_cache(maxsize=4096)(read)
        self._next_library_check = 0.0
        self._thread: threading.Thread | None = None

    def system_names(self, profiles: Sequence[tuple[ProcessProfile, SourceRequest]]) -> list[SystemNames]:
        """Return the ``system_name`` values for each profile.

        The values are empty if the source files were not read in time.
        """
        found: list[SystemNames] = [{} for _ in profiles]
        wanted = {index: entry for index, entry in enumerate(profiles) if entry[1].loaded_after_ns}
        progress = threading.Semaphore(0)
        if (now := time.monotonic()) >= self._next_library_check:
            self._next_library_check = now + _LIBRARY_CHECK_SECONDS
            self._read_library.cache_clear()

        @cache
        def reader_for(request: SourceRequest) -> Callable[[str], SourceFile | None]:
            return cache(lambda path: (self._read_library if _is_library(path) else self._read)(request, path))

        def fill() -> None:
            for index, (profile, request) in wanted.items():
                with suppress(Exception):  # a traceback would go to the program's stderr
                    found[index] = system_names(profile, reader_for(request), request.packages)
                progress.release()

        if wanted and not (self._thread and self._thread.is_alive()):
            self._thread = threading.Thread(target=fill, daemon=True)
            self._thread.start()
            if all(progress.acquire(timeout=_READ_SECONDS) for _ in wanted):
                self._thread.join()
        return list(found)
