"""A template data directory with the tables and static files of a first start.

Creating these is the slowest part of a start, and the forty clusters of a test run would all repeat it.
"""

from __future__ import annotations

import fcntl
import os
import shutil
from pathlib import Path

from tests.support.cluster.launcher import ROOT, manage

_FOLDER = ROOT / "build" / "prepared-data"
#: The same for all processes of a test run. Without pytest-xdist there is only one process.
_RUN = os.environ.get("PYTEST_XDIST_TESTRUNUID", str(os.getpid()))
_PARTS = ("phlareweb.sqlite3", "static")


def prepare(data_dir: Path, environment: dict[str, str]) -> None:
    """Copy the database and the static files into a data directory, if they are missing.

    A directory that was restored, or written by an earlier release, keeps its own database.
    """
    missing = [part for part in _PARTS if not (data_dir / part).exists()]
    if not missing:
        return
    _FOLDER.mkdir(parents=True, exist_ok=True)
    with open(_FOLDER / "lock", "a", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        made = _FOLDER / "made"
        if not made.exists() or made.read_text() != _RUN:
            for command in (["migrate", "--verbosity=0", "--skip-checks"], ["collect_static"]):
                done = manage(command, {**environment, "PHLARE_DATA_DIR": str(_FOLDER)})
                assert done.returncode == 0, done.stderr[-4000:]
            made.write_text(_RUN)
    for part in missing:
        source = _FOLDER / part
        if source.is_dir():
            shutil.copytree(source, data_dir / part, dirs_exist_ok=True)
        else:
            shutil.copy2(source, data_dir / part)
