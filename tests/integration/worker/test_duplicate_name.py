"""Two real ingesters with one name, each with its own data directory."""

import os
import signal

import pytest

from ring.core.states import InstanceState
from ring.redis_store import RedisRingStore
from tests.support.cluster.ingester_workers import Machine
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration


def test_a_clone_is_stopped_and_takes_over_only_from_an_unresponsive_process(machine: Machine) -> None:
    elsewhere = Machine(machine.folder / "clone", machine.redis, machine.workers)
    elsewhere.folder.mkdir()
    with machine.redis.client() as client:
        store = RedisRingStore(client, "ingesters")

        def state() -> InstanceState | None:
            entry, _ = store.entry("ingester-0")
            return entry and entry.state

        first = machine.start("-P", "solo")
        wait_for(lambda: first.serves() and state() is InstanceState.ACTIVE, "the first ingester serves")
        history = store.history()
        clone = elsewhere.start("-P", "solo")
        assert clone.end() == 1
        assert f"The name ingester-0 is in use by process {first.process.pid}" in clone.path.read_text()
        assert (first.process.poll(), store.history()) == (None, history)

        os.kill(first.process.pid, signal.SIGSTOP)
        successor = elsewhere.start("-P", "solo")
        wait_for(lambda: successor.serves() and store.history() != history, "the successor has joined")
        os.kill(first.process.pid, signal.SIGCONT)
        assert first.end() == 1
        assert f"in use by process {successor.process.pid}" in first.path.read_text()
        assert (successor.process.poll(), state()) == (None, InstanceState.ACTIVE)
