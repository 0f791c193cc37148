"""Takes online snapshots of the database and restores them."""

import shutil
import sqlite3
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Final

from django.db import connection
from django.db.migrations.recorder import MigrationRecorder
from django.db.models import Sum

from ingest.adapters.catalogue import database_conversion, postgresql_programs
from ingest.adapters.catalogue.identity_records import has_data
from ingest.adapters.db.database import database
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import DATABASE_FILES
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, MetricBlockRecord

#: The states of blocks that queries read now or may read again later.
_READABLE: Final = (BlockState.KEPT, BlockState.MARKED)
_SQLITE_SUFFIXES: Final = ("", "-wal", "-shm")


class DatabaseCopy:
    """Backs up and restores the database that this process is configured to use."""

    def __init__(self) -> None:
        self.kind = connection.vendor

    def copy(self, target: Path) -> None:
        """Write a consistent snapshot to a new file, and check that it can be read."""
        if self.kind == "sqlite":
            with database(BackupError), connection.cursor() as cursor:
                cursor.execute("VACUUM INTO %s", [str(target)])
            self.check_copy(target)
        else:
            postgresql_programs.dump(target)

    def check_copy(self, source: Path) -> None:
        """Raise BackupError unless a snapshot of either kind can be read on this machine, and restored here."""
        if source.name == DATABASE_FILES["sqlite"]:
            _check_sqlite(source)
        else:
            postgresql_programs.check_dump(source)
        if source.name != DATABASE_FILES[self.kind]:
            database_conversion.check_convertible(source)

    def quarantine(self, folder: Path) -> None:
        """Save the current content of the database in a new folder.

        With SQLite, the files are moved without being read, so this works even if they are damaged.
        """
        if self.kind == "sqlite":
            connection.close()
            for path in filter(Path.exists, _sqlite_files()):
                folder.mkdir(mode=0o700, exist_ok=True)
                shutil.move(path, folder / path.name)
        elif not self.is_empty():
            folder.mkdir(mode=0o700)
            postgresql_programs.dump(folder / DATABASE_FILES[self.kind])

    def restore(self, source: Path) -> None:
        """Replace the whole database with a snapshot of either kind. No other process may use it meanwhile."""
        if self.kind == "sqlite":
            connection.close()
            file, *logs = _sqlite_files()
            for path in logs:
                path.unlink(missing_ok=True)
            file.write_bytes(b"")
        if source.name != DATABASE_FILES[self.kind]:
            database_conversion.convert(source)
        elif self.kind == "sqlite":
            shutil.copyfile(source, _sqlite_files()[0])
        else:
            # Also drop the tables from later migrations, which the dump would not replace.
            tables = [*connection.introspection.django_table_names(), MigrationRecorder.Migration._meta.db_table]
            postgresql_programs.restore(source, tables)

    def blocks(self) -> Mapping[str, bool]:
        """Map the folder of each block in the catalogue to whether queries may read that block."""
        with database(BackupError):
            return {
                f"{prefix}/{ulid}": state in _READABLE
                for records in (BlockRecord, MetricBlockRecord)
                for prefix, ulid, state in records.objects.values_list("prefix", "ulid", "state")
            }

    def stored_profiles(self) -> int:
        """Return the number of profiles in the readable blocks."""
        with database(BackupError):
            return BlockRecord.objects.filter(state__in=_READABLE).aggregate(sum=Sum("profiles"))["sum"] or 0

    def is_empty(self) -> bool:
        """Return whether the database has no data, so that it can be replaced without loss."""
        with database(BackupError):
            return not has_data()


def _check_sqlite(source: Path) -> None:
    try:
        with closing(sqlite3.connect(f"{source.absolute().as_uri()}?immutable=1", uri=True)) as copy:
            [found] = copy.execute("PRAGMA integrity_check(1)").fetchone()
            copy.execute(f"SELECT count(*) FROM {BlockRecord._meta.db_table}")
    except sqlite3.DatabaseError as error:
        found = str(error)
    if found != "ok":
        raise BackupError(f"The copy of the database in {source} is damaged: {found}.")


def _sqlite_files() -> list[Path]:
    return [Path(connection.settings_dict["NAME"] + suffix) for suffix in _SQLITE_SUFFIXES]
