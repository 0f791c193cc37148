"""A thread that has used SQLite leaves no file descriptor behind, also without a garbage collection."""

import gc
import threading
from pathlib import Path

import psutil
from django.db.utils import ConnectionHandler

from phlareweb.server.config import service_urls


def test_short_lived_threads_leave_no_open_files(tmp_path: Path, django_db_blocker) -> None:
    file = tmp_path / "threads.sqlite3"
    connections = ConnectionHandler({"default": service_urls.database("", file, "PHLARE_DATABASE_URL")})
    results = []

    def read() -> None:
        with connections["default"].cursor() as cursor:
            results.append(cursor.execute("SELECT count(*) FROM sqlite_master").fetchone())

    gc.disable()
    try:
        with django_db_blocker.unblock():
            for _ in range(5):
                thread = threading.Thread(target=read)
                thread.start()
                thread.join()
        open_files = [found.path for found in psutil.Process().open_files() if file.name in found.path]
    finally:
        gc.enable()
    assert results == [(0,)] * 5
    assert open_files == []
