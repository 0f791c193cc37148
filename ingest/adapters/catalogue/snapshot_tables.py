"""Reads the tables of a backup's database without a database server. All functions raise BackupError."""

import codecs
import re
import sqlite3
import tempfile
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO, Final

from ingest.adapters.catalogue import postgresql_programs
from ingest.maintenance.backup.errors import BackupError
from ingest.maintenance.backup.folder import DATABASE_FILES
from ingest.models import BlockRecord

#: Yields the rows of a table, each by column name. Values are as the database stores them: PostgreSQL's are text.
RowReader = Callable[[str], Iterator[dict[str, Any]]]
#: As in SQLite, this table has the last id (``seq``) that was assigned in each table (``name``), also to a deleted row.
SEQUENCES_TABLE: Final = "sqlite_sequence"

_COPY: Final = re.compile(rb"COPY (?P<schema>.+)\.(?P<table>\w+) \((?P<columns>.*)\) FROM stdin;\n")
_SETVAL: Final = re.compile(rb"SELECT pg_catalog\.setval\('(?P<schema>.+)\.(?P<name>\w+)', (?P<value>\d+), true\);\n")
_END_OF_COPY: Final = b"\\.\n"
_ENCODING: Final = re.compile(rb"SET client_encoding = '(\w+)';\n")
_ESCAPE: Final = re.compile(r"\\(.)")
#: COPY writes no other escapes than these and the doubled backslash.
_CONTROL_CHARACTERS: Final = dict(zip("bfnrtv", "\b\f\n\r\t\v", strict=True))


@contextmanager
def open_snapshot(source: Path) -> Iterator[RowReader]:
    """Open a backup's database file of either kind."""
    if source.name == DATABASE_FILES["sqlite"]:
        with closing(sqlite3.connect(f"{source.absolute().as_uri()}?immutable=1", uri=True)) as snapshot:
            snapshot.row_factory = sqlite3.Row
            yield partial(_sqlite_rows, snapshot)
    else:
        with tempfile.TemporaryDirectory(prefix="phlare-restore-") as scratch:
            postgresql_programs.write_script(source, Path(scratch, "script.sql"))
            with Path(scratch, "script.sql").open("rb") as script:
                yield _DumpScript(script).rows


def _sqlite_rows(snapshot: sqlite3.Connection, table: str) -> Iterator[dict[str, Any]]:
    try:
        yield from map(dict, snapshot.execute(f'SELECT * FROM "{table}"'))
    except sqlite3.DatabaseError as error:
        raise BackupError(f"The table {table} of the backup cannot be read: {error}.") from error


class _DumpScript:
    """The ``COPY`` blocks of a script from ``pg_restore``. Only one table can be read at a time."""

    def __init__(self, script: BinaryIO) -> None:
        self._script = script
        self._encoding = "utf-8"
        self._blocks: dict[tuple[bytes, str], tuple[list[str], int]] = {}  #: columns and offset, by schema and table
        self._last_ids: dict[tuple[bytes, str], int] = {}  #: by schema and table
        while line := script.readline():
            if encoding := _ENCODING.fullmatch(line):
                self._encoding = _codec_of(encoding[1].decode())
            elif setval := _SETVAL.fullmatch(line):
                self._last_ids[setval["schema"], setval["name"].decode().removesuffix("_id_seq")] = int(setval["value"])
            elif copy := _COPY.fullmatch(line):
                columns = [name.strip('"') for name in copy["columns"].decode(self._encoding).split(", ")]
                self._blocks[copy["schema"], copy["table"].decode()] = columns, script.tell()
                for _ in self._lines():  # a row could look like a statement
                    pass
        schemas = [schema for schema, table in self._blocks if table == BlockRecord._meta.db_table]
        if len(schemas) != 1:
            raise BackupError(f"The backup's database has {len(schemas)} schemas with a catalogue, instead of one.")
        self._schema = schemas[0]

    def rows(self, table: str) -> Iterator[dict[str, Any]]:
        if table == SEQUENCES_TABLE:
            for (schema, name), last_id in self._last_ids.items():
                if schema == self._schema:
                    yield {"name": name, "seq": last_id}
            return
        if (self._schema, table) not in self._blocks:
            raise BackupError(f"The backup's database lacks the table {table}.")
        columns, offset = self._blocks[self._schema, table]
        self._script.seek(offset)
        for line in self._lines():
            yield dict(zip(columns, map(_unescape, line[:-1].decode(self._encoding).split("\t")), strict=True))

    def _lines(self) -> Iterator[bytes]:
        """Yield the remaining lines of the current ``COPY`` block."""
        while (line := self._script.readline()) not in (_END_OF_COPY, b""):
            yield line


def _unescape(text: str) -> str | None:
    if text == "\\N":
        return None
    return _ESCAPE.sub(lambda found: _CONTROL_CHARACTERS.get(found[1], found[1]), text)


def _codec_of(encoding: str) -> str:
    """Return Python's name of one of PostgreSQL's encodings. With SQL_ASCII, the server has stored our UTF-8."""
    try:
        return "utf-8" if encoding == "SQL_ASCII" else codecs.lookup(encoding.replace("WIN", "CP")).name
    except LookupError:
        raise BackupError(f"The backup's database has the encoding {encoding}, which cannot be converted.") from None
