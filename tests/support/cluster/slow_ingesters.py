"""Slows down or blocks the disks and consumers of a cluster's ingesters, while their processes stay alive."""

from __future__ import annotations

from pathlib import Path

#: Python imports a module of this name at start-up. A trigger file has the seconds to wait; removing it ends a wait.
_MODULE = """
import os, time
from celery.signals import task_received

def wait(part):  # ingesters are forked from a process that has none of their variables yet
    trigger = f"{os.path.dirname(__file__)}/{os.environ.get('PHLARE_INSTANCE_ID')}.{part}"
    try:
        with open(trigger) as file:
            until = time.monotonic() + float(file.read() or 0)
    except FileNotFoundError:
        return
    while (left := until - time.monotonic()) > 0 and os.path.exists(trigger):
        time.sleep(min(left, 0.1))

def slowed(flush):
    def slow(fd):
        wait("disk")
        return flush(fd)
    return slow

os.fsync, os.fdatasync = slowed(os.fsync), slowed(os.fdatasync)

@task_received.connect
def before_task(request, **_):
    if request.name == "ingest.write":
        wait("consumer")
"""


class SlowIngesters:
    """Start the cluster with ``environment``. ``folder`` must outlive it."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        folder.mkdir()
        (folder / "sitecustomize.py").write_text(_MODULE)
        self.environment = {"PYTHONPATH": str(folder)}

    def delay(self, part: str, seconds: float, *ingesters: str) -> None:
        """Delay each fsync of the ``disk``, or each message of the ``consumer``."""
        for name in ingesters:
            (self._folder / f"{name}.{part}").write_text(str(seconds))

    def heal(self) -> None:
        for trigger in (*self._folder.glob("*.disk"), *self._folder.glob("*.consumer")):
            trigger.unlink()
