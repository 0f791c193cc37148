"""Of the names of threads and tasks, only the words that are constants in the program are sent."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from tests.integration.agent.receiver import ProfileReceiver, run

pytestmark = pytest.mark.integration

LIBRARY = """
import asyncio, concurrent.futures, threading

class Monitor(threading.Thread):
    def __init__(self, wait, host):
        super().__init__(target=wait, name=f"{type(self).__name__}-{host}")

class Periodic:
    def __init__(self):
        self.title = "flows_heartbeat"
    def open(self, wait):
        threading.Thread(target=wait, name=self.title).start()

def connect(wait, client):
    Monitor(wait, client).start()
    thread = threading.Thread(target=wait)
    thread.name = "reader for %s" % client
    thread.start()
    concurrent.futures.ThreadPoolExecutor(thread_name_prefix="upload-" + client).submit(wait)

async def run(work):
    await work()

def register(task, flow, *, name):
    task.set_name(f"{name} (flow: {flow})")

def start(work, flow):
    register(renamed := asyncio.Task(run(work)), flow, name="main")
    return renamed, asyncio.create_task(work(), name=f"step {flow}"), asyncio.Task(run(work), name=flow)
"""
WORKERS = """
import os, threading
TITLE, DSN = "night-shift", os.environ["SECRET"]

def start(wait, default=DSN.upper()):
    for name in (TITLE, DSN, default, start.__name__, f"sync host=db password={DSN}"):
        threading.Thread(target=wait, name=name).start()
"""
PROGRAM = """
import asyncio, concurrent.futures, os, sys, threading, time
sys.path.append(os.path.dirname(__file__) + "/site-packages")
import anyio, flows, workers
from phlareweb import agent

secret, region, done = os.environ["SECRET"], os.environ["REGION"], threading.Event()
flows.Monitor(done.wait, secret).start()
threading.Thread(target=done.wait, name=f"early {secret}").start()
early_pool = concurrent.futures.ThreadPoolExecutor(thread_name_prefix=secret)
if sys.argv[2] == "fallback":
    sys.modules["phlareweb.agent._native"] = None
agent.start("shop", sys.argv[1])

async def work():
    await asyncio.sleep(2)

async def main():
    tasks = [*flows.start(work, secret), asyncio.create_task(work(), name=f"mail {secret}@example.com {region}")]
    tasks += asyncio.Task(work(), name=f"direct-{region}"), asyncio.create_task(flows.run(work), name=f"own-{region}")
    async with anyio.create_task_group() as group:
        group.start_soon(work, name=f"sync-{region}")
        group.start_soon(work)
    await asyncio.gather(*tasks)

flows.connect(done.wait, secret)
workers.start(done.wait)
early_pool.submit(done.wait)
concurrent.futures.ThreadPoolExecutor().submit(done.wait)
flows.Periodic().open(done.wait)
threading.Thread(target=done.wait, name=f"poll https://shop:{secret}@{region}/feed?key={secret}").start()
threading.Thread(target=done.wait).start()
(renamed := threading.Thread(target=done.wait))._name = secret
renamed.start()
concurrent.futures.ThreadPoolExecutor(thread_name_prefix=region).submit(done.wait)
asyncio.run(main())
with agent.call(f"report-{region}"), agent.labelled(region=region):
    exec(compile("time.sleep(1)", f"<Rule user == '{secret}'>", "exec"))
done.set()
assert agent.stop()
"""


def sent_names(receiver: ProfileReceiver, folder: Path, recorder: str, **variables: str) -> list[set[str]]:
    (folder / "site-packages").mkdir()
    (folder / "site-packages" / "flows.py").write_text(LIBRARY)
    (folder / "workers.py").write_text(WORKERS)
    (folder / "shop.py").write_text(PROGRAM)
    command = [sys.executable, str(folder / "shop.py"), receiver.url, recorder]
    done = run(command, SECRET="zqcanary", REGION="zqwest", **variables)
    assert done.returncode == 0, done.stderr
    assert "a hook has raised" not in done.stderr
    assert [text for text in receiver.texts if "zqcanary" in text.lower()] == []
    return [{sample.labels.get(label, "") for sample in receiver.samples} for label in ("thread", "task")]


@pytest.mark.parametrize("recorder", ["native", "fallback"])
@pytest.mark.oldest
def test_names_keep_only_their_constant_words(receiver: ProfileReceiver, tmp_path: Path, recorder: str) -> None:
    threads, tasks = sent_names(receiver, tmp_path, recorder)

    assert threads >= {"Monitor-_", "reader for _", "upload-___", "flows_heartbeat"}
    assert threads >= {"MainThread", "Thread-_ (wait)", "ThreadPoolExecutor-___"}
    assert threads >= {"night-shift", "start", "sync host=db password=_"}
    assert tasks >= {"step _", "main (flow: _)" if recorder == "native" else "_", "__main__.work"}
    assert tasks >= {"mail _ _", "own-_", "sync-_"}
    assert [name for name in threads | tasks if "zqwest" in name] == ["report-zqwest"], "`agent.call` is explicit"
    assert "<Rule _>" in receiver.texts


@pytest.mark.parametrize("recorder", ["native", "fallback"])
def test_one_setting_sends_no_free_text(receiver: ProfileReceiver, tmp_path: Path, recorder: str) -> None:
    _, tasks = sent_names(receiver, tmp_path, recorder, PHLARE_AGENT_FREE_TEXT="0")

    assert [text for text in receiver.texts if "zqwest" in text] == []
    assert "report-_" in tasks
    assert receiver.total("wall", "work") > 0
