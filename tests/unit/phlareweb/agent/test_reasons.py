"""A reason belongs to the exception that caused a failure, and is never the program's text."""

from __future__ import annotations

import errno
import socket

import psycopg
import pymysql
import pytest
import redis

from phlareweb.agent.integrations.connections import libpq_failures, libpq_servers
from phlareweb.agent.integrations.destinations import CLUSTER, UNNAMED_HOST
from phlareweb.agent.reasons import reason_of


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (OSError("xyzzy", "xyzzy"), ""),
        (OSError(4_155_550_100, "a phone number"), ""),
        (ValueError("Connection refused"), ""),
        (socket.gaierror(socket.EAI_NONAME, "xyzzy"), "EAI_NONAME"),
        (psycopg.errors.DiskFull("xyzzy"), "SQLSTATE 53100"),
        (psycopg.DataError("too many clients"), ""),
        (pymysql.OperationalError(1040, "xyzzy"), "MySQL 1040"),
        (pymysql.OperationalError("xyzzy"), ""),
        (redis.ResponseError("XYZZY from a script"), ""),
        (ExceptionGroup("xyzzy", [BrokenPipeError(errno.EPIPE, "xyzzy")]), "EPIPE"),
    ],
)
def test_the_vocabulary_is_closed(error: Exception, reason: str) -> None:
    assert reason_of(error) == reason


@pytest.mark.parametrize(("handler", "reason"), [("raise LookupError", "ENOSPC"), ("{}[1]", ""), ("fall_back()", "")])
def test_a_translated_exception_is_a_reason_but_a_handled_one_is_not(handler: str, reason: str) -> None:
    def fall_back() -> None:
        raise LookupError

    with pytest.raises(LookupError) as raised:
        exec(f"try: raise OSError({errno.ENOSPC}, '')\nexcept OSError: {handler}", {"fall_back": fall_back})

    assert reason_of(raised.value) == reason


def test_none_of_the_programs_code_runs_even_for_a_cycle() -> None:
    reads = []

    class ObservedError(OSError):
        def __getattribute__(self, name: str) -> object:
            reads.append(name)
            return super().__getattribute__(name)

    error = ObservedError()
    error.__cause__ = error

    assert (reason_of(error), reads) == ("", [])


@pytest.mark.parametrize(
    ("conninfo", "address"),
    [
        ("postgresql://xyzzy:xyzzy@DB-1:6432/xyzzy", "db-1:6432"),
        ("postgresql://xyzzy:xyzzy@db-1:6432,db-2/xyzzy", CLUSTER),
        ("host=/home/xyzzy port=5432", UNNAMED_HOST),
        ("postgresql://xyzzy:1234/xyzzy@db-1/shop", UNNAMED_HOST),
        ("xyzzy", UNNAMED_HOST),
    ],
)
def test_only_the_address_of_a_connection_string_is_used(conninfo: str, address: str) -> None:
    servers = libpq_servers(psycopg.conninfo.conninfo_to_dict, conninfo)

    assert libpq_failures(servers, psycopg.OperationalError()) == [(address, "error")]


@pytest.mark.parametrize(
    ("line", "failures"),
    [
        (
            'could not translate host name "db" to address: unknown',
            [("db:5432", "EAI_NONAME"), ("db:54", "EAI_NONAME")],
        ),
        ("- host: 'db', port: '54', hostaddr: '10.0.0.1': connection timeout expired", [("db:54", "ETIMEDOUT")]),
        ("- host: 'db', port: None, hostaddr: '10.0.0.1': connection timeout expired", [("db:5432", "ETIMEDOUT")]),
        ('connection to server at "db-2" (10.0.0.2), port 5432 failed: timeout expired', [("db-2:5432", "ETIMEDOUT")]),
    ],
)
def test_of_several_servers_only_those_that_the_message_names_have_failed(line: str, failures: list) -> None:
    servers = [("db", 5432), ("db", 54), ("db-2", 5432)]

    assert libpq_failures(servers, psycopg.OperationalError(line)) == failures
