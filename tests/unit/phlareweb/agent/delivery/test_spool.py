"""Undelivered requests wait on disk: private, bounded, and for one destination and one sender at a time."""

from __future__ import annotations

import random
import stat
import time
from pathlib import Path

import pytest

from ingest.profiles.backlog import MAX_BACKLOG_AGE_NS
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import NoOwnServerError, PushError, PushRejectedError, ServerBusyError
from phlareweb.agent.delivery.spool import MAX_AGE_NS, Spool
from phlareweb.agent.delivery.spool_sender import SpoolSender
from phlareweb.agent.delivery.upload_queue import MAX_REQUESTS, UploadQueue

SHOP = Destination("http://ann:hunter2@profiles:4040", "phl_secret", "shop", 10)


class Server:
    """Stores what it is sent, unless it has an error."""

    def __init__(self, error: PushError | None = None) -> None:
        self.error = error
        self.stored: list[bytes] = []
        self.waited_seconds: list[int] = []

    def push(self, body: bytes, waited_seconds: int) -> None:
        if self.error is not None:
            raise self.error
        self.stored.append(body)
        self.waited_seconds.append(waited_seconds)


def new_queue(server: Server, spool: Spool, notices: list[str] | None = None) -> UploadQueue:
    return UploadQueue(server.push, spool, lambda _: None, ([] if notices is None else notices).append)


def test_the_server_accepts_all_that_the_spool_keeps() -> None:
    assert MAX_AGE_NS <= MAX_BACKLOG_AGE_NS


def test_files_are_private_and_have_no_credentials(tmp_path: Path) -> None:
    (folder := tmp_path / "spool").mkdir(mode=0o755)
    Spool(folder, SHOP).store(b"profiles", 1).release()

    [file] = folder.iterdir()
    assert [stat.S_IMODE(path.stat().st_mode) for path in (folder, file)] == [0o700, 0o600]
    assert (file.read_bytes(), "secret" in file.name, "hunter" in file.name) == (b"profiles", False, False)


def test_a_folder_that_others_can_write_is_not_sent(tmp_path: Path) -> None:
    Spool(tmp_path, SHOP).store(b"profiles", 1).release()
    tmp_path.chmod(0o777)

    assert Spool(tmp_path, SHOP).names() == []


@pytest.mark.parametrize("change", [{"url": "http://other:4040"}, {"token": "phl_other"}, {"tenant": "billing"}])
def test_a_request_is_only_for_its_own_destination(tmp_path: Path, change: dict[str, str]) -> None:
    Spool(tmp_path, SHOP).store(b"profiles", 1).release()

    assert Spool(tmp_path, SHOP._replace(**change)).names() == []
    assert len(Spool(tmp_path, SHOP._replace(upload_seconds=1)).names()) == 1


def test_a_request_has_one_sender_at_a_time(tmp_path: Path) -> None:
    spool = Spool(tmp_path, SHOP)
    stored, [name] = spool.store(b"profiles", 1), spool.names()
    assert spool.claim(name) is None
    stored.release()

    claimed = spool.claim(name)
    assert claimed is not None
    assert (spool.claim(name), claimed.file.read()) == (None, b"profiles")
    claimed.delete()
    assert (spool.claim(name), spool.names()) == (None, [])


@pytest.mark.parametrize("seed", range(5))
def test_the_newest_requests_within_the_limits_remain(tmp_path: Path, seed: int) -> None:
    choices, now_ns = random.Random(seed), 10 * MAX_AGE_NS
    spools = [Spool(tmp_path, SHOP._replace(tenant=tenant)) for tenant in "ab"]
    max_bytes = choices.choice([300, 3000])
    sizes = {now_ns - choices.randrange(2 * MAX_AGE_NS): choices.randrange(1, 100) for _ in range(20)}
    for queued_ns, size in sizes.items():
        choices.choice(spools).store(bytes(size), queued_ns).release()

    deleted = Spool(tmp_path, SHOP, max_bytes).prune(now_ns)

    expected = [
        queued_ns
        for queued_ns in sorted(sizes)
        if now_ns - queued_ns <= MAX_AGE_NS and sum(sizes[later] for later in sizes if later >= queued_ns) <= max_bytes
    ]
    assert [int(path.name[:20]) for path in sorted(tmp_path.iterdir())] == expected
    assert deleted == len(sizes) - len(expected)


def test_an_outage_beyond_the_queues_memory_loses_nothing(tmp_path: Path) -> None:
    server, bodies = Server(PushError("Connection refused")), [b"%d" % number for number in range(MAX_REQUESTS + 5)]
    queue = new_queue(server, Spool(tmp_path, SHOP))
    assert all(map(queue.put, bodies))
    assert (str(queue.flush(60)), len(list(tmp_path.iterdir()))) == ("Connection refused", len(bodies))
    server.error = None

    assert queue.flush(60) is None
    queue.spool_sender.wait(60)
    assert (sorted(server.stored), list(tmp_path.iterdir())) == (sorted(bodies), [])


def test_the_next_queue_sends_what_is_left_and_says_how_long_it_waited(tmp_path: Path) -> None:
    Spool(tmp_path, SHOP).store(b"yesterday", time.time_ns() - 86_400 * 10**9).release()
    queue = new_queue(server := Server(), Spool(tmp_path, SHOP))
    queue.put(b"today")

    assert queue.flush(60) is None
    queue.spool_sender.wait(60)
    assert server.stored == [b"today", b"yesterday"]
    assert server.waited_seconds == [pytest.approx(0, abs=60), pytest.approx(86_400, abs=60)]


@pytest.mark.parametrize(
    ("error", "remaining"), [(PushError("refused"), 1), (ServerBusyError("503"), 1), (PushRejectedError("400"), 0)]
)
def test_only_a_rejection_deletes_an_undelivered_request(tmp_path: Path, error: PushError, remaining: int) -> None:
    spool, rejections = Spool(tmp_path, SHOP), []
    spool.store(b"profiles", time.time_ns()).release()
    sender = SpoolSender(Server(error).push, spool, rejections.append)

    sender.resume()
    sender.wait(60)

    assert (len(spool.names()), len(rejections)) == (remaining, 1 - remaining)


def test_nothing_is_spooled_until_a_local_server_has_been_found(tmp_path: Path) -> None:
    server = Server(absent := NoOwnServerError("no server"))
    queue = new_queue(server, Spool(tmp_path, SHOP._replace(is_discovered=True)))
    queue.put(b"first")
    assert (queue.flush(60), queue.has_spooled_requests) == (absent, False)
    server.error = None
    assert queue.flush(60) is None

    server.error = absent
    queue.put(b"second")
    assert (queue.flush(60), queue.has_spooled_requests) == (absent, True)
    server.error = None
    assert queue.flush(60) is None


def test_a_spool_that_cannot_be_written_is_reported(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    server, notices = Server(PushError("Connection refused")), []
    queue = new_queue(server, Spool(tmp_path / "file" / "spool", SHOP), notices)
    queue.put(b"profiles")
    queue.flush(60)
    server.error = None

    assert (queue.flush(60), server.stored) == (None, [b"profiles"])
    assert "Set XDG_STATE_HOME" in notices[0]
