"""Simulates a nearly full disk for the ingesters of a cluster."""

from __future__ import annotations

from pathlib import Path

#: Python imports a module of this name at start-up. While the trigger file exists, the ingesters that it names (by
#: default all) see 400 MiB free.
_MODULE = """
import os
def look(path, real=os.statvfs):
    found, name, mark = real(path), os.environ.get("PHLARE_INSTANCE_ID"), os.environ["FULL_WHILE"]
    if name and os.path.exists(mark) and name in (open(mark).read() or name):
        return os.statvfs_result((*found[:4], (400 << 20) // found.f_frsize, *found[5:]))
    return found
os.statvfs = look
"""


def may_fill_up(folder: Path, mark: Path) -> dict[str, str]:
    """Return the environment of a cluster whose disks look nearly full while a trigger file exists. ``folder`` must
    outlive the cluster.
    """
    with (folder / "sitecustomize.py").open("a") as module:  # it may already have other faults
        module.write(_MODULE)
    return {"PYTHONPATH": str(folder), "FULL_WHILE": str(mark)}
