"""Retires stopped ingesters from their folders, without letting them join the ring."""

import time
from collections.abc import Iterator, Sequence
from contextlib import closing

from django.conf import settings

from ingest.adapters.cluster.replica_runner import ReplicaRunner
from ingest.ingester.directory_lock import DirectoryInUseError
from ingest.ingester.replica_files import ReplicaFiles
from ingest.operations.types import ActionOutcome, ActionResult
from ingest.storage.files.errors import NewerFormatError, StorageError
from ingest.storage.files.fs import escape_component
from ingest.wiring.ingester import build_ingester, build_replica
from ingest.wiring.processes import get_redis
from ring.errors import NameInUseError
from ring.redis_store import RedisRingStore
from ring.replica import SYNC_ERRORS


def retire_all(names: Sequence[str]) -> Iterator[ActionResult]:
    """Retire ingesters one at a time, and yield the result of each attempt. Outages are retried without limit."""
    waiting, pause_seconds = list(names), 1.0
    while waiting:
        for name in tuple(waiting):
            try:
                result = _retire(name)
            except DirectoryInUseError, NameInUseError:
                result = ActionResult(ActionOutcome.CONFLICT, f"{name} is not retired, because it is running.")
            except NewerFormatError as error:
                result = ActionResult(ActionOutcome.FAILED, f"{name} is not retired. {error}")
            except (StorageError, *SYNC_ERRORS) as error:
                yield ActionResult(ActionOutcome.UNAVAILABLE, f"{name} is not retired yet, retrying: {error}")
                continue
            waiting.remove(name)
            yield result
        if waiting:
            time.sleep(pause_seconds)
            pause_seconds = min(2 * pause_seconds, settings.INGEST.upload_retry_max_seconds)


def _retire(name: str) -> ActionResult:
    directory = settings.INGEST.data_dir / "ingesters" / escape_component(name)
    store, files = RedisRingStore(get_redis(), settings.RING.name), ReplicaFiles(directory)
    if not files.has_wal():
        return ActionResult(ActionOutcome.NOT_FOUND, f"{name} is not retired, because {directory} has no WAL.")
    member, saved = store.load().roster.members.get(name), files.load()[0].record(name)
    # Only with the embedded Redis is it certain that no other host has a later disk of this name.
    if member is not None and not (settings.REDIS_IS_EMBEDDED or (saved is not None and saved.descends_from(member))):
        return ActionResult(ActionOutcome.CONFLICT, f"{name} is not retired, because it last ran in another folder.")
    ingester = build_ingester(name, directory)
    ingester.lock()
    replica = build_replica(ingester, directory)
    runner = ReplicaRunner(ingester, replica, on_fenced=lambda: None)  # ``leave`` then raises NameInUseError
    with closing(ingester), closing(runner):
        runner.start(commits_elsewhere=lambda: 0, check_shutdown=lambda: None)
        replica.on_replay_finished(ingester.open().may_lack_data)
        replica.sync()
        if not ingester.flush():
            raise StorageError(ingester.maintenance.last_error)
        replica.leave()
        store.remove(name, "retired")
    return ActionResult(ActionOutcome.DONE, f"{name} is retired: its data is uploaded, and {directory} can be deleted.")
