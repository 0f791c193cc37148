"""Secrets that are planted in everything a program receives appear in no upload and no saved profile."""

import gzip
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver, environment, receiving
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

#: It is an identifier, so that no filter for odd characters hides it.
CANARY = "zqcanary"
PAUSE = "import time; time.sleep(0.2)"
CODE = f"{PAUSE}; token = '{CANARY}'"
COMMAND_LINES = [
    f"- {CANARY}",
    f'-c "{CODE}" {CANARY}.py',
    f'-uc "{CODE}"',
    f'-c"{CODE}" {CANARY}',
    f"-minvite --password {CANARY}",
    f"-Bm invite {CANARY}",
    f"-uX {CANARY} -W ignore:{CANARY} --check-hash-based-pycs never -- invite.py {CANARY}",
    f"invite.py gunicorn {CANARY}:{CANARY} celery -A {CANARY}",
]
#: Reads the secret from the environment, because `--source` sends the text of functions.
SERVICE = """
import os, sqlite3, threading, urllib.request, wsgiref.simple_server
import celery, flask

secret = os.environ["API_TOKEN"]
web, tasks = flask.Flask("shop"), celery.Celery(broker=f"memory://user:{secret}@localhost")

@tasks.task
def invite(address, password):
    raise ValueError(address, password)

@web.post("/users/<name>")
def user(name):
    sqlite3.connect(":memory:").execute(f"SELECT '{name}', ? -- {name}", [name])
    invite.apply([name], {"password": name}, task_id=name, headers={name: name})
    raise PermissionError(name)

server = wsgiref.simple_server.make_server("127.0.0.1", 0, web)
headers = dict.fromkeys(["Authorization", "Cookie", "Host", "traceparent", "X-Request-Start", f"X-{secret}"], secret)
for method, path in ("POST", f"/users/{secret}?{secret}={secret}"), ("GET", f"/{secret}"), (secret.upper(), "/"):
    (thread := threading.Thread(target=server.handle_request)).start()
    url = f"http://127.0.0.1:{server.server_port}{path}"
    try:
        urllib.request.urlopen(urllib.request.Request(url, secret.encode(), headers, method=method))
    except OSError:
        thread.join()
raise KeyError(secret)
"""


def leaks(receiver: ProfileReceiver, folder: Path, arguments: str, last_type: str) -> list[str]:
    """Run Python with all that the profiler can record, and return the strings and files that have the secret."""
    profiler = receiver.phlare_run("--sql", "--source", "--memory", "-o", str(folder / "saved.pb.gz"))
    variables = environment(API_TOKEN=CANARY, DATABASE_URL=f"postgres://shop:{CANARY}@localhost", **{CANARY: "1"})
    command = [*profiler, sys.executable, *shlex.split(arguments)]
    # The uploader has saved its files when it closes stderr.
    subprocess.run(command, cwd=folder, env=variables, input=CODE, text=True, capture_output=True, timeout=HANG_SECONDS)
    wait_for(lambda: receiver.select(last_type), "the last upload arrives")
    saved = {path.name: gzip.decompress(path.read_bytes()) for path in folder.glob("*.pb.gz")}
    assert len(saved) == 2
    texts = receiver.texts | {name for sample in receiver.samples for name in sample.labels}
    files = [name for name, content in saved.items() if CANARY.encode() in content.lower()]
    return [*files, *(text for text in texts if CANARY in text.lower())]


@pytest.mark.parametrize("number", range(len(COMMAND_LINES)))  # a test's name is part of its folder's
def test_arguments_stay_private(tmp_path: Path, number: int) -> None:
    (tmp_path / "invite.py").write_text(PAUSE)
    with receiving() as receiver:
        assert leaks(receiver, tmp_path, COMMAND_LINES[number], "runs") == []


def test_requests_tasks_queries_and_exceptions_stay_private(tmp_path: Path) -> None:
    (tmp_path / "shop.py").write_text(SERVICE)
    with receiving() as receiver:
        assert leaks(receiver, tmp_path, "shop.py", "deaths") == []

    assert receiver.texts >= {"/users/<name>", "ValueError", "PermissionError", "KeyError"}
    assert (receiver.total("calls"), receiver.total("queries"), receiver.total("requests")) == (4, 1, 3)
