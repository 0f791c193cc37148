"""An ingester that did not upload everything never unregisters, regardless of its settings and of operator commands."""

import signal
import time
from collections.abc import Iterator

import msgspec
import pytest
import redis

from ingest.adapters.cluster.redis_commands import RedisIngesters
from ingest.adapters.redis.keys import payload_key, write_queue
from ingest.adapters.write_path.redis_acks import WireAck
from ingest.operations.types import ActionOutcome, IngesterCommand
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.record import encode_record
from ring.core.states import InstanceState
from ring.redis_store import RedisRingStore
from tests.support.cluster.ingester_workers import Machine, Worker
from tests.support.cluster.tasks import task_message
from tests.support.storage.pushes import Group, push, samples
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.integration

ID = "ingester-0"
ACKS = "phlare:acks:test"


@pytest.fixture
def client(machine: Machine) -> Iterator[redis.Redis]:
    made = redis.Redis(unix_socket_path=str(machine.redis.socket), socket_timeout=30)
    yield made
    made.close()


def started_with_a_profile(machine: Machine, client: redis.Redis) -> Worker:
    """Return an ingester that serves and holds one profile."""
    worker = machine.start_and_join()
    record = push(Group(samples(main__work=1)))
    client.set(payload_key("one.0"), encode_record(record.tenant, time.time_ns(), record.symbols, record.groups))
    queue = write_queue(ID)
    client.lpush(queue, task_message("ingest.write", ["one", ACKS, ["one.0"]], queue))
    popped = client.blpop([ACKS], timeout=HANG_SECONDS)
    assert popped is not None
    assert msgspec.msgpack.decode(popped[1], type=WireAck).codes == {"one.0": bytes([AckCode.STORED])}
    return worker


def state_after_stop(worker: Worker, client: redis.Redis) -> InstanceState | None:
    worker.process.send_signal(signal.SIGTERM)
    assert worker.end() == 0
    found, _ = RedisRingStore(client, "ingesters").entry(ID)
    return found.state if found is not None else None


def break_the_bucket(machine: Machine) -> None:
    """Put a file where the bucket's folder should be."""
    (machine.folder / "file").write_text("")
    machine.settings["PHLARE_BUCKET_DIR"] = str(machine.folder / "file" / "bucket")


@pytest.mark.parametrize(
    ("flush", "unregister", "remains"),
    [
        pytest.param("1", "1", None, id="everything is uploaded: it leaves"),
        pytest.param("0", "1", InstanceState.LEAVING, id="nothing is uploaded: it stays although it should leave"),
        pytest.param("1", "0", InstanceState.LEAVING, id="uploaded, and told to stay"),
    ],
)
def test_an_ingester_unregisters_on_shutdown_only_if_flush_and_unregister_are_both_set(
    machine: Machine, client: redis.Redis, flush: str, unregister: str, remains: InstanceState | None
) -> None:
    machine.settings |= {"PHLARE_FLUSH_ON_SHUTDOWN": flush, "PHLARE_RING_UNREGISTER_ON_SHUTDOWN": unregister}
    worker = started_with_a_profile(machine, client)
    assert state_after_stop(worker, client) is remains
    blocks = list((machine.folder / "data").rglob("meta.json"))
    assert bool(blocks) is (flush == "1")


def test_a_prepared_shutdown_that_cannot_upload_stays_prepared(machine: Machine, client: redis.Redis) -> None:
    break_the_bucket(machine)
    worker = started_with_a_profile(machine, client)
    RedisIngesters(client).send_command(ID, IngesterCommand.PREPARE_SHUTDOWN, 60)
    assert state_after_stop(worker, client) is InstanceState.LEAVING
    assert (machine.folder / "data" / "ingesters" / ID / "prepare-shutdown").exists(), "the next stop tries again"
    assert list((machine.folder / "data" / "ring").iterdir()), "and it comes back as itself"


def test_a_shutdown_that_cannot_upload_reports_it_and_can_be_repeated(machine: Machine, client: redis.Redis) -> None:
    break_the_bucket(machine)
    worker = started_with_a_profile(machine, client)
    for _ in range(2):
        result = RedisIngesters(client).send_command(ID, IngesterCommand.SHUTDOWN, 60)
        assert result.outcome is ActionOutcome.FAILED
        assert "stays in the ring" in result.message
    (machine.folder / "file").unlink()
    assert RedisIngesters(client).send_command(ID, IngesterCommand.SHUTDOWN, 60).outcome is ActionOutcome.DONE
    assert state_after_stop(worker, client) is None
