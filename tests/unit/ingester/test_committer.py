"""An ack is sent only after the WAL is on disk. Concurrent messages share a flush."""

import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from ingest.ingester.committer import AddressedAck, Committer, WriteMessage
from ingest.profiles.record.acks import Ack, AckCode
from tests.support.storage.faulty_files import FaultyFiles
from tests.support.storage.stores import STORED, Ingesters, held, once, payload
from tests.support.waiting import HANG_SECONDS


class SlowDisk(FaultyFiles):
    """A disk whose flushes wait for a test."""

    def __init__(self) -> None:
        super().__init__()
        self.entered = threading.Event()
        self.may_end = threading.Event()

    def sync_data(self, fd: int) -> None:
        self.entered.set()
        assert self.may_end.wait(HANG_SECONDS)
        super().sync_data(fd)


class Log:
    """Records what is written to it."""

    def __init__(self) -> None:
        self.commits: list[list[bytes]] = []

    def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
        self.commits.append(list(payloads))
        return [STORED] * len(payloads)


@pytest.fixture
def log() -> Log:
    return Log()


@pytest.fixture
def committer(log: Log) -> Committer:
    return Committer("a", log, lambda codes: None, lambda error: None)


def message(number: int) -> WriteMessage:
    return WriteMessage(f"batch{number}", f"distributor{number}", {f"payload{number}": str(number).encode()})


def test_no_ack_is_sent_and_nothing_is_written_during_a_flush(tmp_path: Path) -> None:
    ingesters, disk = Ingesters(tmp_path / "ingester"), SlowDisk()
    ingesters.files = disk
    committer = Committer("a", ingesters.open(), lambda codes: None, lambda error: None)
    acks: list[AddressedAck] = []
    called: list[str] = []

    def write() -> None:
        acks.extend(committer.commit([WriteMessage("batch", "me", {"payload": payload(1)})]))

    threads = [
        threading.Thread(target=write),
        threading.Thread(target=committer.run, args=(lambda: called.append("it"),)),
    ]
    threads[0].start()
    assert disk.entered.wait(HANG_SECONDS)
    threads[1].start()
    threads[1].join(0.05)
    assert (acks, called) == ([], [])
    disk.may_end.set()
    for thread in threads:
        thread.join(HANG_SECONDS)
    assert (acks, called) == ([("me", Ack("batch", "a", {"payload": STORED}))], ["it"])
    assert held(ingesters.open()) == once(1), "what was answered is found by the next start"


def test_concurrent_messages_share_a_flush_and_each_gets_its_own_ack(committer: Committer, log: Log) -> None:
    acks: list[AddressedAck] = committer.commit([message(1), message(2)])
    assert log.commits == [[b"1", b"2"]]
    assert acks == [(f"distributor{one}", Ack(f"batch{one}", "a", {f"payload{one}": STORED})) for one in (1, 2)]


def test_an_expired_payload_is_acknowledged_as_gone_and_does_not_block_the_others(
    committer: Committer, log: Log
) -> None:
    [(_, ack)] = committer.commit([WriteMessage("batch", "reply", {"gone": None, "here": b"x"})])
    assert log.commits == [[b"x"]]
    assert ack.codes == {"gone": bytes([AckCode.PAYLOAD_GONE]), "here": STORED}


def test_a_message_after_the_drain_is_rejected_and_not_stored(committer: Committer, log: Log) -> None:
    committer.drain()
    [(_, ack)] = committer.commit([message(0)])
    assert log.commits == []
    assert ack.codes == {"payload0": bytes([AckCode.NOT_SERVING])}


def test_unexpected_error_reaches_the_fatal_error_handler() -> None:
    class Broken(Log):
        def commit(self, payloads: Sequence[bytes]) -> list[bytes]:
            raise RuntimeError("unforeseen")

    crashes: list[BaseException] = []
    with pytest.raises(RuntimeError):
        Committer("a", Broken(), lambda codes: None, crashes.append).commit([message(0)])
    assert isinstance(crashes[0], RuntimeError)
