"""Prepares this installation for a backup or a restore."""

import fcntl
import os
import re
import shlex
from collections.abc import Collection, Mapping
from pathlib import Path

import redis
from django.conf import settings
from django.db import DatabaseError, connection

from ingest.adapters.catalogue import identity_records
from ingest.adapters.catalogue.database_copy import DatabaseCopy
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.db.access_record import record_access, record_multitenancy
from ingest.adapters.db.startup_queries import is_recorded_as_on
from ingest.adapters.redis.redis_connections import redis_client
from ingest.application import installation
from ingest.application.ring import flush_all
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import SECRET_KEY, SETTINGS_FILE
from ingest.maintenance.backup.service import BackupSource
from ingest.models import BlockRecord
from ingest.operations.identity import RESTORE_MARK, DatabaseIdentity, MismatchError
from ingest.operations.types import Actor
from ingest.storage.files.fs import unescape_component
from ingest.wiring.ingester import build_ingester
from ingest.wiring.redis_clients import REDIS_TIMEOUT_SECONDS
from ring.core.hashring import Snapshot
from ring.core.states import REPORTING
from ring.errors import NotReadyError
from ring.redis_store import RedisRingStore

_ASSIGNMENT = re.compile(r"^(PHLARE_\w+)=", re.MULTILINE)
_ACCESS, _MULTITENANCY = "PHLARE_ACCESS_ENABLED", "PHLARE_MULTITENANCY_ENABLED"
_SWITCHED_ON = re.compile(r"^(PHLARE_\w+)=[' ]*(?:1|true|yes|on)\b", re.MULTILINE | re.IGNORECASE)


def backup_source(actor: Actor, folder: Path) -> BackupSource:
    """Return this installation as the source of a backup into ``folder``.

    Raises BackupError if the settings are incomplete, or if the database and the bucket do not match. Raises
    BucketError if the bucket is unavailable.
    """
    try:
        if (settings.DATA_DIR / RESTORE_MARK).exists():
            raise BackupError(f"A restore into {settings.DATA_DIR} has not finished. Run `phlareweb restore` again.")
        if BlockRecord._meta.db_table not in connection.introspection.table_names():
            raise BackupError(
                f"The database {connection.settings_dict['NAME']} has no tables. Set the server's PHLARE_DATA_DIR or "
                "PHLARE_DATABASE_URL. If the database is lost, run `phlareweb restore --database-only`."
            )
        files = {
            SECRET_KEY: f"{settings.SECRET_KEY}\n".encode(),
            "admin_token": f"{settings.ADMIN_TOKEN}\n".encode(),
            SETTINGS_FILE: _server_settings(folder),
        }
        identity = _checked_identity()
    except MismatchError as error:
        raise BackupError(str(error)) from error
    except DatabaseError as error:
        raise BackupError(
            f"The database is unavailable or damaged: {error}. If it is damaged, stop the server and run "
            "`phlareweb restore --database-only`."
        ) from error
    return BackupSource(DatabaseCopy(), blocks_bucket(), identity, lambda: flush(actor), files, settings.VERSION)


def mark_copy_as_older() -> None:
    """Advance the database's sequence number, so that the database copy in the backup is recognized as outdated.

    If that copy is later restored, by any method, the server brings it up to date from the bucket. Raises BucketError
    and django.db.DatabaseError.
    """
    bucket = identity_records.upload_bucket()
    if identity_records.is_migrated():
        identity_records.record_change(bucket)


def modes_in_force() -> set[str]:
    """Return the variables of the modes that are on here. Call it before a restore replaces their record."""
    is_on = {
        _ACCESS: settings.ACCESS_ENABLED or is_recorded_as_on("is_enabled"),
        _MULTITENANCY: settings.INGEST.multitenancy_enabled or is_recorded_as_on("is_multitenant"),
    }
    return {variable for variable in is_on if is_on[variable]}


def keep_modes(folder: Path, in_force: Collection[str]) -> None:
    """After a restore from ``folder``, keep on the modes that were ``in_force``, or on in the last backed-up server.

    The restored database alone may be from before they were switched on. Raises OSError and django.db.DatabaseError.
    """
    last_settings = folder / SETTINGS_FILE
    backed_up = _SWITCHED_ON.findall(os.fsdecode(last_settings.read_bytes())) if last_settings.exists() else []
    modes = {*in_force, *backed_up}
    if _ACCESS in modes:
        record_access(True)
    if _MULTITENANCY in modes:
        record_multitenancy(True)


def flush(actor: Actor) -> Collection[str]:
    """Upload all acknowledged pushes to the bucket. Raises BackupError, StorageError and OSError.

    With multi-tenancy, returns the tenants whose blocks the bucket rejects, so that the others still get a backup.
    """
    return flush_running(actor) if is_running() else _flush_stopped()


def flush_running(actor: Actor) -> Collection[str]:
    """Flush the running ingesters. Raises BackupError if too many of the flushes fail."""
    try:
        flushed = flush_all(actor, wait=True)
    except NotReadyError as error:
        raise BackupError(f"The ingesters cannot be reached to upload their data: {error}") from error
    if not flushed.is_complete and not (flushed.failing_tenants and settings.INGEST.multitenancy_enabled):
        failed = [result.message for result in flushed.results if not result.is_good]
        why = " ".join(failed) or "Too many ingesters are unhealthy: see `phlareweb ring status`."
        raise BackupError(f"Not everything is uploaded, so the backup would be incomplete. {why}")
    return flushed.failing_tenants


def is_running() -> bool:
    """Return whether the ``up`` command has locked the data directory, or an ingester in the ring is alive."""
    try:
        with _up_lock().open("rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        pass
    ring = _load_ring()
    return ring is not None and bool(ring[0].healthy(REPORTING, ring[1]).any())


def _flush_stopped() -> Collection[str]:
    """Replay and upload the data that stopped ingesters left in the data directory, as they would do on startup."""
    directories = {
        unescape_component(lock.parent.name) or lock.parent.name: lock.parent
        for lock in settings.DATA_DIR.glob("ingesters/*/*lock")
    }
    ring = _load_ring()
    if ring is None and not (settings.REDIS_IS_EMBEDDED or _up_lock().exists()):
        raise BackupError(
            "Redis is unavailable, so the command cannot check whether ingesters have data to upload. Start Redis."
        )
    # An ingester leaves the ring only when it has uploaded everything.
    if elsewhere := [instance.id for instance in (ring[0].instances if ring else ()) if instance.id not in directories]:
        raise BackupError(
            f"{', '.join(elsewhere)} stopped without leaving the ring and may have data to upload. Start them."
        )
    failing_tenants: set[str] = set()
    for instance, directory in sorted(directories.items()):
        ingester = build_ingester(instance, directory)
        ingester.lock()
        try:
            ingester.open()
            maintenance = ingester.maintenance
            if not ingester.flush() and not (maintenance.is_failure_confined and settings.INGEST.multitenancy_enabled):
                raise BackupError(f"The data of {instance} cannot be uploaded: {maintenance.last_error}")
            failing_tenants.update(maintenance.failing_tenants)
        finally:
            ingester.close()
    return failing_tenants


def _checked_identity() -> DatabaseIdentity:
    if identity_records.is_migrated():
        return installation.require_consistency().database
    # The database is not migrated yet, as in a backup that is taken just before an upgrade.
    installation.require_own_bucket(blocks_bucket())
    return DatabaseIdentity()


def _server_settings(folder: Path) -> bytes:
    """Return the server's environment variables, as recorded by the ``up`` command.

    If no variables were recorded, return this shell's environment instead. The shell must then set every variable that
    the server is known to use.
    """
    try:
        return Path(settings.DATA_DIR, "run", SETTINGS_FILE).read_bytes()
    except FileNotFoundError:
        pass
    expected: Collection[str] = identity_records.worker_variables()
    if not expected and (folder / SETTINGS_FILE).is_file():
        expected = installation.shared_names(_ASSIGNMENT.findall((folder / SETTINGS_FILE).read_text(errors="replace")))
    if missing := sorted(set(expected).difference(installation.shared_variables())):
        raise BackupError(
            f"The server runs with {', '.join(missing)}, which this shell does not set. Run the command with "
            "the same environment variables as a worker."
        )
    variables: Mapping[str, str] = {name: value for name, value in os.environ.items() if name.startswith("PHLARE_")}
    return os.fsencode("".join(f"{name}={shlex.quote(variables[name])}\n" for name in sorted(variables)))


def _up_lock() -> Path:
    return Path(settings.DATA_DIR, "run", "up.lock")


def _load_ring() -> tuple[Snapshot, int] | None:
    """Return the ring and its current time, or None if Redis is unavailable."""
    config, seconds = settings.RING, REDIS_TIMEOUT_SECONDS
    client = redis_client(settings.REDIS_URL, seconds, seconds)
    try:
        loaded = RedisRingStore(client, config.name).load().view
    except redis.RedisError, OSError:
        return None
    finally:
        client.close()
    return Snapshot(loaded.ring, config.rules), loaded.ring_ms
