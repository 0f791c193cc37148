"""Commands sent to a real ingester over its queue. Each gets a response, and none is executed late."""

import signal
from collections.abc import Iterator
from pathlib import Path

import msgspec
import pytest
import redis

from ingest.adapters.cluster.redis_commands import RedisIngesters
from ingest.adapters.redis.keys import ingester_status_key, payload_key, read_queue, write_queue
from ingest.adapters.write_path.redis_acks import WireAck
from ingest.operations.types import ActionOutcome, IngesterCommand
from ingest.profiles.record.acks import AckCode
from ring.redis_store import RedisRingStore
from tests.support.cluster.ingester_workers import Machine, Worker
from tests.support.cluster.tasks import task_message
from tests.support.waiting import HANG_SECONDS, wait_for

pytestmark = pytest.mark.integration

ID = "ingester-0"
SECONDS = 60.0


@pytest.fixture
def client(machine: Machine) -> Iterator[redis.Redis]:
    made = redis.Redis(unix_socket_path=str(machine.redis.socket), socket_timeout=30)
    yield made
    made.close()


def stopped(worker: Worker) -> None:
    worker.process.send_signal(signal.SIGTERM)
    assert worker.end() == 0


def entry(client: redis.Redis):  # type: ignore[no-untyped-def]
    return RedisRingStore(client, "ingesters").entry(ID)[0]


def token_files(machine: Machine) -> list[Path]:
    return list((machine.folder / "data" / "ring").iterdir())


def ready_reason(client: redis.Redis) -> str | None:
    """Return the ingester's last reported reason for not being ready, or None if it has reported nothing."""
    raw = client.get(ingester_status_key(ID))
    return msgspec.json.decode(raw)["why_not_ready"] if raw else None  # type: ignore[arg-type]


def test_a_prepared_shutdown_survives_a_restart_and_the_next_stop_hands_over(
    machine: Machine, client: redis.Redis
) -> None:
    machine.settings["PHLARE_RING_UNREGISTER_ON_SHUTDOWN"] = "0"
    first = machine.start_and_join()
    ingesters = RedisIngesters(client)
    assert ingesters.send_command(ID, IngesterCommand.GET_PREPARED, SECONDS).details == {"state": "unset"}
    outcomes = [ingesters.send_command(ID, IngesterCommand.PREPARE_SHUTDOWN, SECONDS).outcome for _ in range(2)]
    assert outcomes == [ActionOutcome.DONE, ActionOutcome.UNCHANGED]
    first.process.kill()
    first.process.wait()
    second = machine.start_and_join()
    assert ingesters.send_command(ID, IngesterCommand.GET_PREPARED, SECONDS).details == {"state": "set"}
    outcomes = [ingesters.send_command(ID, IngesterCommand.CANCEL_SHUTDOWN, SECONDS).outcome for _ in range(2)]
    assert outcomes == [ActionOutcome.DONE, ActionOutcome.UNCHANGED]
    assert ingesters.send_command(ID, IngesterCommand.GET_PREPARED, SECONDS).details == {"state": "unset"}
    ingesters.send_command(ID, IngesterCommand.PREPARE_SHUTDOWN, SECONDS)
    stopped(second)
    assert entry(client) is None, "it unregistered although its settings keep it"
    assert token_files(machine) == []
    assert not list((machine.folder / "data" / "ingesters" / ID).glob("prepare*")), "the marker has done its work"


def test_unregister_on_stop_can_be_toggled_at_run_time(machine: Machine, client: redis.Redis) -> None:
    worker = machine.start_and_join()
    ingesters = RedisIngesters(client)
    assert ingesters.send_command(ID, IngesterCommand.GET_UNREGISTER, SECONDS).details == {"unregister": True}
    assert ingesters.send_command(ID, IngesterCommand.KEEP_REGISTERED, SECONDS).outcome is ActionOutcome.DONE
    assert ingesters.send_command(ID, IngesterCommand.KEEP_REGISTERED, SECONDS).outcome is ActionOutcome.UNCHANGED
    stopped(worker)
    assert entry(client) is not None
    assert entry(client).state == "LEAVING"


def test_after_a_shutdown_the_process_stays_up_outside_the_ring_and_is_not_ready(
    machine: Machine, client: redis.Redis
) -> None:
    worker = machine.start_and_join()
    wait_for(lambda: ready_reason(client) == "", "the ingester reports ready")
    ingesters = RedisIngesters(client)
    assert ingesters.send_command(ID, IngesterCommand.SHUTDOWN, SECONDS).outcome is ActionOutcome.DONE
    assert entry(client) is None
    assert worker.process.poll() is None
    wait_for(lambda: "Left the ring" in (ready_reason(client) or ""), "the ingester reports that it has left")
    assert ingesters.send_command(ID, IngesterCommand.SHUTDOWN, SECONDS).outcome is ActionOutcome.UNCHANGED
    client.set(payload_key("late.0"), b"anything")
    queue = write_queue(ID)
    client.lpush(queue, task_message("ingest.write", ["late", "phlare:acks:test", ["late.0"]], queue))
    popped = client.blpop(["phlare:acks:test"], timeout=HANG_SECONDS)
    assert popped is not None
    assert msgspec.msgpack.decode(popped[1], type=WireAck).codes == {"late.0": bytes([AckCode.NOT_SERVING])}
    stopped(worker)
    assert entry(client) is None


def test_a_restart_ends_only_a_process_that_was_shut_down(machine: Machine, client: redis.Redis) -> None:
    worker = machine.start_and_join()
    ingesters = RedisIngesters(client)
    assert ingesters.send_command(ID, IngesterCommand.RESTART, SECONDS).outcome is ActionOutcome.UNCHANGED
    assert ingesters.send_command(ID, IngesterCommand.SHUTDOWN, SECONDS).outcome is ActionOutcome.DONE
    assert ingesters.send_command(ID, IngesterCommand.RESTART, SECONDS).outcome is ActionOutcome.ACCEPTED
    assert worker.end() == 0


def test_a_command_whose_caller_gave_up_is_never_executed(machine: Machine, client: redis.Redis) -> None:
    ingesters = RedisIngesters(client)
    given_up = ingesters.send_command(ID, IngesterCommand.SHUTDOWN, 0.3)
    assert given_up.outcome is ActionOutcome.NO_ANSWER
    assert "was withdrawn" in given_up.message
    assert client.llen(read_queue(ID)) == 1, "the message waits for an ingester"
    worker = machine.start_and_join()
    wait_for(lambda: client.llen(read_queue(ID)) == 0, "the message is taken")
    assert ingesters.send_command(ID, IngesterCommand.GET_PREPARED, SECONDS).outcome is ActionOutcome.DONE
    wait_for(lambda: entry(client) is not None, "the ingester joins the ring")
    assert "ingester_ordered" not in [event["event"] for event in worker.events() if event.get("order") == "shutdown"]


def test_a_flush_can_be_waited_for(machine: Machine, client: redis.Redis) -> None:
    machine.start_and_join()
    ingesters = RedisIngesters(client)
    assert ingesters.send_command(ID, IngesterCommand.FLUSH, SECONDS).outcome is ActionOutcome.ACCEPTED
    assert ingesters.send_command(ID, IngesterCommand.FLUSH_AND_WAIT, SECONDS).outcome is ActionOutcome.DONE
