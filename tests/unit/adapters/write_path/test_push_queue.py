"""An ingester consumes pushes in order, and retries fetching their payloads while Redis is unavailable."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

import pytest
import redis

from ingest.adapters.redis.celery_messages import task_message
from ingest.adapters.redis.keys import payload_key
from ingest.adapters.redis.redis_pipeline import Command, PinnedConnection
from ingest.adapters.write_path import push_queue
from ingest.adapters.write_path.push_queue import PushQueue
from ingest.ingester.committer import AddressedAck, WriteMessage
from ingest.profiles.record.acks import Ack


def message(batch_id: str, *names: str) -> bytes:
    return task_message("ingest.write", [batch_id, "reply", names], "queue")


class Line:
    """A fake server with queued messages, oldest first, that fails the first payload requests."""

    def __init__(
        self, messages: Iterable[bytes], payloads: Mapping[str, bytes], failures: int = 0, is_late: bool = False
    ) -> None:
        self.messages = list(messages)
        self.is_late = is_late  #: messages arrive just after the blocking pop has timed out
        self.payloads = {payload_key(name): payload for name, payload in payloads.items()}
        self.failures = failures
        self.round_trips: list[list[str]] = []  #: names of the commands of each round trip
        self.refused: tuple[str, ...] = ()  #: commands that the server rejects
        self.answered: list[str] = []  #: the keys to which acks were pushed

    def ask(self, *commands: Command) -> list[Any]:
        return self.execute_each(*commands)

    def execute_each(self, *commands: Command) -> list[Any]:
        self.round_trips.append([str(command[0]) for command in commands])
        return [self._reply(*command) for command in commands]

    def _reply(self, name: str, key: str, *arguments: Any) -> Any:
        if name in self.refused:
            return redis.ResponseError("refused")
        match name:
            case "MGET":
                self.failures -= 1
                if self.failures >= 0:
                    raise redis.ConnectionError("away")
                return [self.payloads.get(str(one)) for one in (key, *arguments)]
            case "BRPOP":
                return [b"queue", self.messages.pop(0)] if self.messages and not self.is_late else None
            case "RPOP":
                more, self.messages = self.messages[: arguments[0]], self.messages[arguments[0] :]
                return more or None
            case "RPUSH":
                self.answered.append(key)
        return 1

    @property
    def fetches(self) -> int:
        return self.round_trips.count(["MGET"])


@dataclass
class Scene:
    """A push queue that records the messages of each commit."""

    line: Line
    fetch_seconds: float = 60.0
    commits: list[list[WriteMessage]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.queue = PushQueue(
            cast(PinnedConnection, self.line), "queue", self.write, self.fetch_seconds, pause_seconds=0.0
        )

    def write(self, messages: Sequence[WriteMessage]) -> list[AddressedAck]:
        self.commits.append(list(messages))
        return [(f"sender of {one.batch_id}", Ack(one.batch_id, "a", {})) for one in messages]


def taken(line: Line, fetch_seconds: float = 60.0) -> list[WriteMessage]:
    scene = Scene(line, fetch_seconds)
    scene.queue.take()
    return [one for commit in scene.commits for one in commit]


def test_acks_of_a_commit_are_pipelined_with_the_next_fetch() -> None:
    scene = Scene(Line([message("1", "a")], {"a": b"A"}))
    scene.queue.take()
    assert scene.line.answered == []
    scene.queue.take()
    assert scene.line.round_trips == [["BRPOP", "RPOP"], ["MGET"], ["RPUSH", "EXPIRE", "BRPOP", "RPOP"]]
    assert scene.line.answered == ["sender of 1"]


def test_stopping_queue_acks_the_messages_already_taken() -> None:
    scene = Scene(Line([message("1", "a")], {"a": b"A"}))
    scene.queue.take()
    scene.queue.close()
    assert scene.line.answered == ["sender of 1"]


def test_ack_rejected_by_redis_loses_no_message_of_the_same_pipeline() -> None:
    scene = Scene(Line([message("1", "a")], {"a": b"A"}))
    scene.queue.take()
    scene.line.refused = ("RPUSH",)
    scene.line.messages = [message("2", "a")]
    scene.queue.take()
    assert [[one.batch_id for one in commit] for commit in scene.commits] == [["1"], ["2"]]


def test_commit_closes_at_its_byte_limit_and_is_acked_without_waiting_for_the_next(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(push_queue, "_MAX_BYTES_A_COMMIT", 8)
    scene = Scene(Line([message(str(number), "a") for number in range(9)], {"a": b"AA"}))
    scene.queue.take()
    assert [[one.batch_id for one in commit] for commit in scene.commits] == [list("0123"), list("4567"), ["8"]]
    assert len(scene.line.answered) == 8


def test_queued_messages_are_taken_in_order_with_one_payload_request() -> None:
    line = Line([message("1", "a", "b"), message("2", "c")], {"a": b"A", "c": b"C"})
    assert taken(line) == [WriteMessage("1", "reply", {"a": b"A", "b": None}), WriteMessage("2", "reply", {"c": b"C"})]
    assert line.fetches == 1


def test_an_empty_queue_gives_nothing() -> None:
    assert taken(Line([], {})) == []


def test_a_message_that_comes_when_the_wait_has_just_ended_is_not_lost() -> None:
    line = Line([message("1", "a")], {"a": b"A"}, is_late=True)
    assert taken(line) == [WriteMessage("1", "reply", {"a": b"A"})]


def test_invalid_message_blocks_no_other_message() -> None:
    line = Line([b"junk", task_message("ingest.read", ["a", "b", "c"], "queue"), message("1", "a")], {"a": b"A"})
    assert [one.batch_id for one in taken(line)] == ["1"]


def test_payload_fetch_is_retried_until_it_succeeds() -> None:
    line = Line([message("1", "a")], {"a": b"A"}, failures=3)
    assert taken(line) == [WriteMessage("1", "reply", {"a": b"A"})]
    assert line.fetches == 4


def test_payload_fetch_raises_after_its_retry_deadline() -> None:
    line = Line([message("1", "a")], {}, failures=1_000_000)
    with pytest.raises(redis.ConnectionError):
        taken(line, fetch_seconds=0.0)
    assert line.fetches == 1
