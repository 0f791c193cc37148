"""A real FastAPI service under ``phlare run``, in two releases.

The second release has an N+1 query, a longer wait, a failing route and a memory leak. Its edits also move lines.
"""

from __future__ import annotations

import http.client
import signal
import subprocess
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count
from pathlib import Path

from tests.support.cluster.cluster import free_port
from tests.support.cluster.launcher import clean_environment
from tests.support.waiting import HANG_SECONDS, wait_for

FIRST = """\
import time

from fastapi import FastAPI
from sqlalchemy import ForeignKey, create_engine, select
from sqlalchemy.orm import DeclarativeBase, Mapped, Session, joinedload, mapped_column, relationship

class Base(DeclarativeBase):
    id: Mapped[int] = mapped_column(primary_key=True)

class Author(Base):
    __tablename__ = "author"
    name: Mapped[str]

class Book(Base):
    __tablename__ = "book"
    author_id: Mapped[int] = mapped_column(ForeignKey("author.id"))
    author: Mapped[Author] = relationship()

app, engine = FastAPI(), create_engine("sqlite:///library.db")
Base.metadata.create_all(engine)
with Session(engine) as session, session.begin():
    session.add_all(Book(author=Author(name=f"Author {number}")) for number in range(25))
FINES, COVERS = {0: 0, 1: 50}, []

@app.get("/books")
def list_books():
    rows = []
    with Session(engine) as session:
        for book in session.scalars(select(Book).options(joinedload(Book.author))):
            rows.append({"id": book.id, "author": book.author.name})
    return rows

def ask_partner():
    time.sleep(0.02)

@app.get("/books/{book_id}")
def show_book(book_id: int):
    ask_partner()
    return {"id": book_id}

def rebuild_index():
    time.sleep(1.5)

@app.get("/search")
def search(page: int):
    if page % 40 == 10:
        rebuild_index()
    return []

@app.post("/loans")
def lend(member: int):
    time.sleep(0.03)
    return {"fine": FINES.get(member % 3)}
"""
SECOND = (
    FIRST.replace("import time\n", "import os\nimport time\n")
    .replace(".options(joinedload(Book.author))", "")
    .replace("sleep(0.02)", "sleep(0.3)")
    .replace("    ask_partner()\n", "    ask_partner()\n    COVERS.append(os.urandom(1_500_000))\n")
    .replace("FINES.get(member % 3)", "FINES[member % 3]")
)
RELEASES = {"1.4.0": FIRST, "1.5.0": SECOND}
_REQUESTS = (("GET", "/books?n={}"), ("GET", "/books/{}"), ("GET", "/search?page={}"), ("POST", "/loans?member={}"))
_MIN_REQUESTS = 45
_PAUSE_SECONDS = 0.1


def position(code: str) -> str:
    """Return the file and line of some code of the second release."""
    return f"main.py:{SECOND[: SECOND.index(code)].count(chr(10)) + 1}"


def serve(url: str, folder: Path, release: str, seconds: float) -> Counter[tuple[str, int]]:
    """Run a release under steady load for at least ``seconds``. Return the responses by path pattern and status."""
    folder, port = folder / release, free_port()
    folder.mkdir(parents=True)
    (folder / "main.py").write_text(RELEASES[release])
    options = [f"--url={url}", "--service=library", f"--release={release}", "--source", "--sql", "--memory"]
    program = [sys.executable, "-m", "uvicorn", "main:app", f"--port={port}", "--no-access-log"]
    command = [str(Path(sys.executable).with_name("phlare")), "run", *options, "--", *program]
    environment = {**clean_environment(), "PHLARE_AGENT_UPLOAD_SECONDS": "1"}
    log = folder / "log"
    with log.open("w") as output, subprocess.Popen(command, cwd=folder, env=environment, stderr=output) as process:
        try:
            wait_for(lambda: "Uvicorn running" in log.read_text(), "the service starts")
            deadline = time.monotonic() + seconds
            with ThreadPoolExecutor(len(_REQUESTS)) as pool:
                return sum(pool.map(lambda request: _load(port, *request, deadline), _REQUESTS), Counter())
        finally:
            process.send_signal(signal.SIGINT)


def _load(port: int, method: str, path: str, deadline: float) -> Counter[tuple[str, int]]:
    responses: Counter[tuple[str, int]] = Counter()
    for number in count():
        if number >= _MIN_REQUESTS and time.monotonic() > deadline:
            break
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=HANG_SECONDS)) as connection:
            connection.request(method, path.format(number))
            with connection.getresponse() as response:
                response.read()
                responses[path, response.status] += 1
        time.sleep(_PAUSE_SECONDS)
    return responses
