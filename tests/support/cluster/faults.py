"""Faults of a cluster that last for a ``with`` block."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.cluster.cluster import Cluster


@contextmanager
def two_read_only(cluster: Cluster) -> Iterator[None]:
    """Make two of three ingesters read-only."""
    for name in ("ingester-0", "ingester-1"):
        cluster.manage("ring", "read-only", name)
    try:
        yield
    finally:
        for name in ("ingester-0", "ingester-1"):
            cluster.manage("ring", "read-only", name, "--off")


@contextmanager
def disks_nearly_full(cluster: Cluster) -> Iterator[None]:
    """Leave ingesters less free disk space than they need."""
    mark = cluster.data_dir / "full"
    mark.touch()
    try:
        yield
    finally:
        mark.unlink()


@contextmanager
def displaced(cluster: Cluster, name: str, stand_in: Callable[[Path], object]) -> Iterator[None]:
    """Replace a file or folder of the cluster with an unusable one."""
    path = cluster.data_dir / name
    moved = path.rename(path.with_name("displaced"))
    stand_in(path)
    try:
        yield
    finally:
        path.rmdir() if path.is_dir() else path.unlink()
        moved.rename(path)
