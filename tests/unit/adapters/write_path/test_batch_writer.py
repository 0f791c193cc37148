"""Write tasks store batches in order, share commits, and retry while Redis is unavailable."""

import random
import threading

import pytest
import redis

from ingest.adapters.redis.celery_internals import parse_task_message
from ingest.adapters.redis.keys import payload_key
from ingest.adapters.write_path import batch_writer
from ingest.adapters.write_path.batch_writer import BatchWriter, parse_push_message
from ingest.ingester.committer import WriteMessage
from ingest.profiles.record.acks import Ack
from tests.support.cluster.tasks import task_message
from tests.support.waiting import HANG_SECONDS


def message(batch_id: str, *names: str) -> bytes:
    return task_message("ingest.write", [batch_id, "reply", names], "queue")


class FakeIngester:
    """A writer with a fake Redis, and a log of its commits."""

    def __init__(self, messages, payloads, retry_seconds=60.0):
        self.messages = list(messages)  #: oldest first
        self.payloads = {payload_key(name): payload for name, payload in payloads.items()}
        self.errors = {}  #: what the next uses of each command raise
        self.round_trips, self.commits, self.acked = [], [], []
        self.has_published = threading.Event()
        self.writer = BatchWriter(self, "queue", self, retry_seconds, pause_seconds=0.0)

    def run_task(self):
        task = parse_push_message(self.messages.pop(0))
        self.writer.store(task)
        return task

    def run_all(self):
        while self.messages:
            self.run_task()
        return [[one.batch_id for one in commit] for commit in self.commits]

    def execute(self, *commands):
        self.round_trips.append([command[0] for command in commands])
        return [self._reply(*command) for command in commands]

    def _reply(self, name, key, *arguments):
        if self.errors.get(name):
            raise self.errors[name].pop()
        match name:
            case "MGET":
                return [self.payloads.get(one) for one in (key, *arguments)]
            case "LRANGE":
                return self.messages[::-1][arguments[0] :]
            case "LPUSH":
                self.messages += arguments
                self.has_published.set()
            case "RPUSH":
                self.acked.append(key)
        return 1

    def commit(self, messages):
        self.commits.append(list(messages))
        return [(one.batch_id, Ack(one.batch_id, "a", {})) for one in messages]


def test_a_lone_write_takes_two_round_trips():
    ingester = FakeIngester([message("1", "a")], {"a": b"A"})
    ingester.run_task()
    assert ingester.round_trips == [["MGET", "LRANGE"], ["RPUSH", "EXPIRE"]]
    assert ingester.acked == ["1"]


def test_waiting_messages_share_the_commit_and_their_tasks_do_nothing():
    ingester = FakeIngester([message("1", "a", "b"), message("2", "c")], {"a": b"A", "c": b"C"})
    ingester.run_task()
    round_trips = len(ingester.round_trips)
    ingester.run_task()
    expected = [WriteMessage("1", "reply", {"a": b"A", "b": None}), WriteMessage("2", "reply", {"c": b"C"})]
    assert ingester.commits == [expected]
    assert len(ingester.round_trips) == round_trips


@pytest.mark.parametrize("seed", range(5))
def test_each_batch_is_stored_once_in_order_and_before_its_task_ends(seed):
    generator, ingester, sent = random.Random(seed), FakeIngester([], {"a": b"A"}), []
    for _ in range(8):
        for _ in range(generator.choice([1, 1, 2, 5, 70])):
            sent.append(str(len(sent)))
            ingester.messages.append(message(sent[-1], "a"))
        for _ in range(generator.randint(0, len(ingester.messages))):
            is_stored = parse_push_message(ingester.messages[0]).batch_id in ingester.acked
            if is_stored and generator.random() < 0.1:
                del ingester.messages[0]  # a broken connection loses the message
            else:
                assert ingester.run_task().batch_id in ingester.acked
    assert [batch_id for commit in ingester.run_all() for batch_id in commit] == ingester.acked == sent


def test_a_commit_closes_at_its_byte_limit(monkeypatch):
    monkeypatch.setattr(batch_writer, "_MAX_BYTES_PER_COMMIT", 8)
    ingester = FakeIngester([message(str(number), "a") for number in range(9)], {"a": b"AA"})
    assert ingester.run_all() == [list("01234"), list("5678")]


def test_an_ack_that_redis_rejects_blocks_no_later_message():
    ingester = FakeIngester([message("1", "a")], {"a": b"A"})
    ingester.errors["RPUSH"] = [redis.ResponseError("rejected")]
    ingester.run_task()
    ingester.messages.append(message("2", "a"))
    assert ingester.run_all() == [["1"], ["2"]]


def test_an_invalid_message_blocks_no_other_message():
    invalid = [b"junk", task_message("ingest.read", ["a", "b", "c"], "queue")]
    ingester = FakeIngester([message("1", "a"), *invalid, message("2", "a")], {"a": b"A"})
    ingester.run_task()
    assert ingester.acked == ["1", "2"]


@pytest.mark.parametrize("command", ["MGET", "RPUSH"])
def test_the_fetch_and_the_ack_are_retried_until_they_succeed(command):
    ingester = FakeIngester([message("1", "a")], {"a": b"A"})
    ingester.errors[command] = [redis.ConnectionError()] * 3
    assert ingester.run_all() == [["1"]]
    assert ingester.acked == ["1"]


def test_the_task_fails_after_its_retry_deadline():
    ingester = FakeIngester([message("1", "a")], {}, retry_seconds=0.0)
    ingester.errors["MGET"] = [redis.ConnectionError()]
    with pytest.raises(redis.ConnectionError):
        ingester.run_task()


def test_a_drain_waits_for_a_message_that_has_left_the_queue_but_is_not_stored():
    ingester = FakeIngester([], {"a": b"A"})
    drain = threading.Thread(target=ingester.writer.drain, args=(60,))
    drain.start()
    assert ingester.has_published.wait(HANG_SECONDS)
    ingester.writer.store(parse_push_message(message("1", "a")))
    assert drain.is_alive()
    [(_, arguments)] = map(parse_task_message, ingester.messages)
    ingester.writer.pass_barrier(*arguments)
    drain.join(HANG_SECONDS)
    assert not drain.is_alive()
