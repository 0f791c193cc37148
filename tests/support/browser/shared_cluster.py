"""One cluster shared by all pytest workers. The first worker that needs the cluster starts it, and stops it when the
other workers are done.
"""

from __future__ import annotations

import fcntl
from collections.abc import Callable
from pathlib import Path

from tests.support.cluster.cluster import Cluster


class SharedCluster:
    """Coordinates the workers through a shared folder."""

    def __init__(self, folder: Path, make: Callable[[Path], Cluster]) -> None:
        """``make`` builds the cluster object for a data directory. This process counts as a user until
        :meth:`leave`.
        """
        folder.mkdir(exist_ok=True)
        self._folder = folder
        self._cluster = make(folder / "data")
        self._is_ours = False
        self._users = (folder / "users").open("a", encoding="ascii")
        fcntl.flock(self._users, fcntl.LOCK_SH)

    def get(self, start: Callable[[Cluster], None]) -> Cluster:
        """Return the running cluster; ``start`` is called in one process, while the others wait."""
        port = self._folder / "port"
        with (self._folder / "lock").open("a", encoding="ascii") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if port.exists():
                self._cluster.port = int(port.read_text("ascii"))
            else:
                start(self._cluster)
                self._is_ours = True
                port.write_text(str(self._cluster.port), "ascii")
        return self._cluster

    def leave(self) -> None:
        """If this process started the cluster, stop it once no other process needs it."""
        if self._is_ours:
            fcntl.flock(self._users, fcntl.LOCK_EX)
            self._cluster.kill_everything()
        self._users.close()
