"""A reason belongs to the exception that caused a failure, and is never the program's text."""

from __future__ import annotations

import errno
import socket

import psycopg
import pymysql
import pytest
import redis

from phlareweb.agent.integrations.connections import libpq_address
from phlareweb.agent.integrations.destinations import UNNAMED_HOST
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
        ("postgresql://xyzzy:xyzzy@DB-1:6432,db-2:5432/xyzzy", "db-1:6432"),
        ("host=/home/xyzzy port=5432", UNNAMED_HOST),
        ("postgresql://xyzzy:1234/xyzzy@db-1/shop", UNNAMED_HOST),
        ("xyzzy", UNNAMED_HOST),
    ],
)
def test_only_the_address_of_a_connection_string_is_used(conninfo: str, address: str) -> None:
    assert libpq_address(psycopg.conninfo.conninfo_to_dict, conninfo) == address
