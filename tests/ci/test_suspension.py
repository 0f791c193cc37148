"""A test that suspends a process must not also lock the database by chance."""

import sqlite3
import subprocess
import sys
from contextlib import closing

import psutil

from tests.support.cluster.cluster import suspend

WRITER = """
import sqlite3, sys, time

database = sqlite3.connect(sys.argv[1], timeout=60)
database.execute("PRAGMA journal_mode = WAL")
database.execute("BEGIN IMMEDIATE")
print("locked", flush=True)
time.sleep(0.1)  # the duration of the transaction
database.commit()
sys.stdin.readline()
"""


def test_a_suspended_process_does_not_hold_the_write_lock(tmp_path):
    file = tmp_path / "phlareweb.sqlite3"
    with subprocess.Popen(
        [sys.executable, "-c", WRITER, file], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as writer:
        try:
            assert writer.stdout.readline() == b"locked\n"
            suspend(tmp_path, writer.pid)
            assert psutil.Process(writer.pid).status() == psutil.STATUS_STOPPED
            with closing(sqlite3.connect(file, timeout=0)) as other:
                assert other.execute("BEGIN IMMEDIATE").connection.in_transaction
        finally:
            writer.kill()
