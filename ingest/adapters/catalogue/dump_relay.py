"""Lets ``pg_dump`` run inside one transaction of our own connection, so that it is safe behind a connection pooler.

``pg_dump`` changes settings such as ``search_path`` before it begins its transaction. A pooler in transaction mode runs
those statements on arbitrary server connections, and then gives these to other clients. Inside a transaction that never
commits, all statements use one connection and leave nothing behind.

So ``pg_dump`` connects to a private Unix socket, and the relay passes its statements on. libpq still handles TLS and
authentication. The relay speaks only the part of PostgreSQL's protocol that ``pg_dump`` uses: simple queries and
``COPY TO``. See https://www.postgresql.org/docs/current/protocol-message-formats.html.

Behind a pooler, ``pg_dump`` runs inside our own transaction. It empties ``search_path`` before it begins its own, which
would break the next clients of those connections. It has no option against that, and a second URL would have to be set
by every operator who has a pooler.
"""

import socket
import struct
import tempfile
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import chain
from typing import Final

import psycopg
from psycopg.conninfo import make_conninfo
from psycopg.pq import DiagnosticField, ExecStatus
from psycopg.pq.abc import PGconn, PGresult

_PORT: Final = 5432
#: What libpq and ``pg_dump`` read from the server's greeting.
_PARAMETERS: Final = (b"server_version", b"client_encoding", b"standard_conforming_strings", b"is_superuser")
_READY_IN_TRANSACTION: Final = b"T"
_INT32: Final = struct.Struct("!i")


@contextmanager
def relay(connection: psycopg.Connection[object]) -> Iterator[str]:
    """Yield a connection string that serves one client. Afterwards, the caller must close ``connection``.

    Raises psycopg.Error and OSError.
    """
    connection.execute("BEGIN ISOLATION LEVEL REPEATABLE READ, READ ONLY")  # as pg_dump asks for later
    with tempfile.TemporaryDirectory(prefix="phlare-") as folder, socket.socket(socket.AF_UNIX) as listener:
        path = f"{folder}/.s.PGSQL.{_PORT}"
        listener.bind(path)
        listener.listen()
        thread = threading.Thread(target=_serve, args=(listener, connection.pgconn), name="dump-relay", daemon=True)
        thread.start()
        try:
            yield make_conninfo(host=folder, hostaddr="", port=_PORT, dbname=connection.info.dbname, user="relay")
        finally:
            with socket.socket(socket.AF_UNIX) as waker:  # in case the client has never connected
                waker.connect(path)
            thread.join()


def _serve(listener: socket.socket, server: PGconn) -> None:
    """Serve one client. After any failure the socket is closed, so that the client fails too."""
    with suppress(OSError, struct.error), listener.accept()[0] as client, client.makefile("rwb") as stream:

        def read_body() -> bytes:
            [size] = _INT32.unpack(stream.read(_INT32.size))
            return stream.read(size - _INT32.size)

        read_body()  # the startup message
        messages = _greeting(server)
        while True:
            for kind, body in chain(messages, [(b"Z", _READY_IN_TRANSACTION)]):
                stream.write(kind + _INT32.pack(_INT32.size + len(body)) + body)
            stream.flush()
            if stream.read(1) != b"Q":
                return
            messages = _execute(server, read_body().removesuffix(b"\0"))


def _greeting(server: PGconn) -> Iterator[tuple[bytes, bytes]]:
    yield b"R", _INT32.pack(0)  # no password is needed: only this user can enter the socket's folder
    for name in _PARAMETERS:
        if (value := server.parameter_status(name)) is not None:
            yield b"S", b"%b\0%b\0" % (name, value)


def _execute(server: PGconn, statement: bytes) -> Iterator[tuple[bytes, bytes]]:
    """Run a statement, and yield the type and the body of each message of its response."""
    try:
        result = server.exec_(statement)
        if result.status == ExecStatus.COPY_OUT:
            yield b"H", struct.pack("!bh", 0, 0)  # text format
            while (row := server.get_copy_data(0))[0] > 0:
                yield b"d", bytes(row[1])
            yield b"c", b""
            [result] = iter(server.get_result, None)
    except psycopg.Error as error:
        yield _error(str(error).encode())
        return
    if result.status == ExecStatus.TUPLES_OK:
        yield from _rows(result)
    if result.status in (ExecStatus.TUPLES_OK, ExecStatus.COMMAND_OK):
        yield b"C", (result.command_status or b"") + b"\0"
    else:
        yield _error(result.error_field(DiagnosticField.MESSAGE_PRIMARY) or result.error_message)


def _rows(result: PGresult) -> Iterator[tuple[bytes, bytes]]:
    columns, count = range(result.nfields), struct.pack("!h", result.nfields)
    descriptions = (
        (result.fname(column) or b"") + struct.pack("!xIhIhih", 0, 0, result.ftype(column), -1, -1, 0)
        for column in columns
    )
    yield b"T", count + b"".join(descriptions)
    for row in range(result.ntuples):
        values = (result.get_value(row, column) for column in columns)
        fields = (_INT32.pack(-1) if value is None else _INT32.pack(len(value)) + value for value in values)
        yield b"D", count + b"".join(fields)


def _error(message: bytes) -> tuple[bytes, bytes]:
    return b"E", b"SERROR\0M%b\0\0" % message
