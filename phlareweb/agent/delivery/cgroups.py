"""Reads the memory controller of a process's cgroup, in version 1 or 2: its limit, its usage and its OOM kills."""

from __future__ import annotations

import os
from collections import deque
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Samples

#: Version 1 shows "no limit" as the largest number of pages.
_NO_LIMIT = 1 << 60
#: The kernel counts a kill at once, but its victim needs time to free its memory.
_MAX_DYING_SECONDS = 10.0


class _FileNames(NamedTuple):
    limit: str
    usage: str
    events: str  #: has the line ``oom_kill``
    file_cache: tuple[str, str]  #: lines of ``memory.stat``


_V1 = _FileNames(
    "memory.limit_in_bytes", "memory.usage_in_bytes", "memory.oom_control", ("total_inactive_file", "total_active_file")
)
_V2 = _FileNames("memory.max", "memory.current", "memory.events", ("inactive_file", "active_file"))


class CgroupLocation(NamedTuple):
    """Where the files of a cgroup are."""

    mount: Path
    folder: Path  #: at or below ``mount``
    is_v2: bool


def locate_cgroup(membership: str, mounts: str) -> CgroupLocation | None:
    """Find a memory cgroup, given ``/proc/<pid>/cgroup`` and the reader's ``mountinfo``. None if it is not mounted."""
    rows = [line.split(":", 2) for line in membership.splitlines()]
    paths = {controller: path for _, controllers, path in rows for controller in controllers.split(",")}
    is_v2 = "memory" not in paths
    if (path := paths.get("" if is_v2 else "memory")) is None:
        return None
    for fields in map(str.split, mounts.splitlines()):
        kind, options = fields[fields.index("-") + 1], fields[-1].split(",")
        root, mount = fields[3], Path(fields[4])
        # A container's mount shows only its own part of the hierarchy.
        is_visible = Path(path).is_relative_to(root) and ".." not in Path(path).parts
        if is_visible and (kind == "cgroup2" if is_v2 else kind == "cgroup" and "memory" in options):
            return CgroupLocation(mount, mount / os.path.relpath(path, root), is_v2)
    return None


class MemoryCgroup:
    """No method raises: a file that cannot be read counts as empty."""

    def __init__(self, location: CgroupLocation) -> None:
        self._names = _V2 if location.is_v2 else _V1
        folders = (location.folder, *location.folder.parents)
        self._folders = [folder for folder in folders if folder.is_relative_to(location.mount)]
        self._kills = self._count_kills()
        self._unclaimed: deque[float] = deque()  #: when each kill was noticed, in monotonic seconds

    def limit_samples(self) -> Samples:
        """Return the samples of ``MEMORY_LIMIT`` for the lowest limit of the cgroup and its ancestors, if any."""
        limits = [(_number(folder / self._names.limit), folder) for folder in self._folders]
        # Version 1 also shows the limit of ancestors that a container cannot see. It hides their usage.
        outermost = self._folders[-1]
        if self._names is _V1:
            limits.append((_counters(outermost / "memory.stat").get("hierarchical_memory_limit", 0), outermost))
        limit, folder = min([entry for entry in limits if 0 < entry[0] < _NO_LIMIT], default=(0, None))
        if folder is None:
            return {}
        # The kernel drops cached files before it kills.
        counters = _counters(folder / "memory.stat")
        working_set = _number(folder / self._names.usage) - sum(
            counters.get(name, 0) for name in self._names.file_cache
        )
        return {((("[cgroup]", "", 0),), ()): [limit >> 10, max(working_set, 0) >> 10]}

    def poll(self, now: float) -> None:
        """Notice new kills, and forget those whose victim was not a profiled process."""
        kills = max(self._count_kills(), self._kills)
        self._unclaimed.extend([now] * (kills - self._kills))
        self._kills = kills
        while self._unclaimed and self._unclaimed[0] < now - _MAX_DYING_SECONDS:
            self._unclaimed.popleft()

    def claim_kill(self, now: float) -> bool:
        """Return whether a recent OOM kill explains a process that has just been killed. Each kill explains one."""
        self.poll(now)
        if not self._unclaimed:
            return False
        self._unclaimed.popleft()
        return True

    def _count_kills(self) -> int:
        return _counters(self._folders[0] / self._names.events).get("oom_kill", 0)


def _words(path: Path) -> list[str]:
    with suppress(OSError):
        return path.read_text("ascii").split()
    return []


def _number(path: Path) -> int:
    return next(map(int, filter(str.isdigit, _words(path))), 0)


def _counters(path: Path) -> dict[str, int]:
    words = _words(path)
    return {name: int(value) for name, value in zip(words[::2], words[1::2], strict=False) if value.isdigit()}
