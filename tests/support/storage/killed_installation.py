"""Kills an installation before each change that it makes. Runs as a separate process, which forks all others.

One process is forked per kill. This process then opens a new installation on the files that remain, and writes a JSON
line to the file ``found``. The line has the step, the change, each profile's count right after the kill and at the end,
and the bucket folders that are orphaned or missing.
"""

from __future__ import annotations

import gc
import json
import os
import shutil
import signal
import traceback
from collections.abc import Callable
from itertools import count
from pathlib import Path

from django.apps import apps
from django.db import connection
from ulid import ULID

from ingest.models import BlockRecord, CompactionJob, Tenant, column_value
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from ingest.querier.types import Selection
from ingest.storage.files.fs import DISK
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR
from tests.support.storage.installation import DELAY_NS, OWNERS, START_NS, CallSpy, Installation
from tests.support.storage.pushes import Group, read_names, samples

TENANT = "team-a"
RULES = "compactor_retention_rules"
#: A process is killed before these bucket, database and disk methods. All other methods only read, or write data that
#: stays invisible until one of these methods runs.
CHANGES = frozenset({
    "put", "delete", "replace", "add_all", "save", "next", "claim", "register", "commit", "move", "forget",
})  # fmt: skip


def push(one: Installation) -> None:
    """Store two replicas each of three profiles: one that stays, one that will be deleted, and one that expires after a
    day.
    """
    for number, service in enumerate(("kept", "deleted", "brief")):
        labels = (("__name__", "process_cpu"), ("service_name", service))
        assert one.push(TENANT, Group(samples(**{service: (1, 0)}), number, START_NS + number, labels), OWNERS[:2])
    one.maintain(OWNERS[0])


def upload(one: Installation) -> None:
    """Make an ingester upload replicas that another ingester has already uploaded."""
    one.maintain(OWNERS[1])


def delete(one: Installation) -> None:
    one.delete(TENANT, '{service_name="deleted"}', START_NS - NS_PER_HOUR, START_NS + NS_PER_HOUR)


def retain(one: Installation) -> None:
    """Mark expired blocks and delete replaced blocks, then delete the marked blocks. No ingester holds any of them."""
    for owner in OWNERS:
        one.maintain(owner, evict=True)
    one.retain()
    one.now_ns += DELAY_NS
    one.retain()


#: The steps, each with its time in hours after the push.
STEPS: tuple[tuple[int, Callable[[Installation], object]], ...] = (
    (0, upload),
    (1, delete),
    (3, Installation.compact),
    (30, retain),
)


def opened(folder: Path, hours: int, called: Callable[[str], None] = lambda _: None) -> Installation:
    """Open the installation in a folder, with its clock at the given time after the push."""
    connection.close()
    connection.settings_dict["NAME"] = folder / "catalogue.sqlite"
    files = CallSpy(DISK, called)
    return Installation(folder, lambda: str(ULID()), START_NS + hours * NS_PER_HOUR, called, files)


def prepare(folder: Path) -> None:
    """Make an installation with profiles, and a copy of its folder before each step."""
    folder.mkdir()
    one = opened(folder, 0)
    with connection.schema_editor() as editor:
        for model in apps.get_app_config("ingest").get_models():
            editor.create_model(model)
    Tenant.objects.create(name=TENANT, **{RULES: column_value(BY_COLUMN[RULES], '{service_name="brief"} 1d')})
    push(one)
    for number, (hours, step) in enumerate(STEPS):
        one.close()
        connection.close()
        shutil.copytree(folder, folder.with_name(f"before-{number}"))
        one = opened(folder, hours)
        step(one)
    one.close()


def profiles(one: Installation) -> dict[str, int]:
    """Return how often each profile counts in a query."""
    now_ms = one.now_ns // 10**6
    every = Selection((TENANT,), (), None, now_ms - 30 * NS_PER_DAY // 10**6, now_ms)
    return {names[-1]: value for names, value in read_names(one.querier().merge_by_name(every, None).value).items()}


def recover(folder: Path, number: int, change: int) -> None:
    """Inspect the state after a kill, run several days of background work, and inspect the state again."""
    one = opened(folder, STEPS[number][0])
    first = profiles(one)
    for owner in OWNERS:
        assert one.maintain(owner, evict=True)
    for _ in range(6):
        one.now_ns += NS_PER_DAY
        one.compact()
        one.retain()
        if not (CompactionJob.objects.exists() or BlockRecord.objects.exclude(state="kept").exists()):
            break
    stored = {f"{TENANT}/{ulid}" for ulid in BlockRecord.objects.values_list("ulid", flat=True)}
    folders = {key.rpartition("/")[0] for key in one.bucket.list(f"{TENANT}/0")}
    found = {"step": number, "change": change, "first": first, "last": profiles(one), "left": sorted(folders ^ stored)}
    with (folder.parent / "found").open("a") as lines:
        lines.write(json.dumps(found) + "\n")
    one.close()


def killed(folder: Path, number: int, change: int) -> None:
    """Run a step until it has made the given number of changes."""
    left = change

    def burn(name: str) -> None:
        nonlocal left
        if name in CHANGES:
            if not left:
                os.kill(os.getpid(), signal.SIGKILL)
            left -= 1

    hours, step = STEPS[number]
    step(opened(folder, hours, burn))


def forked(folder: Path, number: int, change: int) -> int:
    """Run a step in a forked process. Returns the exit code, which is -9 if the process was killed."""
    pid = os.fork()
    if not pid:
        code = 1
        try:
            killed(folder, number, change)
            code = 0
        except BaseException:
            traceback.print_exc()
        finally:
            os._exit(code)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def kill_at_every_change(folder: Path) -> None:
    prepare(folder / "whole")
    gc.collect()
    gc.freeze()  # objects that are never touched again are not copied after a fork
    for number in range(len(STEPS)):
        for change in count():
            left = folder / "left"
            shutil.copytree(folder / f"before-{number}", left)
            connection.close()
            code = forked(left, number, change)
            assert code in (0, -9), code
            recover(left, number, change)
            shutil.rmtree(left)
            if not code:
                break
