"""Undelivered requests wait on disk: private, bounded, and for one destination and one sender at a time."""

from __future__ import annotations

import os
import random
import shutil
import stat
import time
from collections import Counter
from pathlib import Path

import pytest

from phlareweb.agent.delivery.losses import EXPIRED, REJECTED, SPOOL_FULL, LossLedger, losses_in, records_folder
from phlareweb.agent.delivery.pprof import encode_push_request
from phlareweb.agent.delivery.protocol import Destination
from phlareweb.agent.delivery.push_client import NoOwnServerError, PushError, PushRejectedError, ServerBusyError
from phlareweb.agent.delivery.spool import MAX_AGE_NS, MAX_BYTES, Spool
from phlareweb.agent.delivery.spool_sender import SpoolSender
from phlareweb.agent.delivery.upload_queue import MAX_REQUESTS, UploadQueue
from tests.support.closing import closes_every
from tests.support.cluster.cluster import ROOT
from tests.support.waiting import HANG_SECONDS

closed_queues = closes_every(UploadQueue)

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


def new_spool(
    folder: Path, destination: Destination, notices: list[str] | None = None, max_bytes: int = MAX_BYTES
) -> Spool:
    notice = ([] if notices is None else notices).append
    return Spool(folder, destination, LossLedger(records_folder()), notice, max_bytes)


def run_of(service: str, size: int = 0) -> bytes:
    return encode_push_request(
        [({"service_name": service, "__name__": name}, bytes(size)) for name in ("runs", "wall")]
    )


def lost_runs(cause: str) -> Counter[str]:
    return Counter(
        {loss.service: loss.runs for loss in LossLedger(records_folder()).unreported() if loss.cause == cause}
    )


def new_queue(server: Server, spool: Spool, notices: list[str] | None = None) -> UploadQueue:
    return UploadQueue(server.push, spool, lambda _: None, ([] if notices is None else notices).append)


def test_the_spool_of_the_first_format_is_sent(tmp_path: Path) -> None:
    """0.16.0 has written these files for one run of the service ``job``."""
    folder = shutil.copytree(ROOT / "tests" / "recordings" / "spool" / "1", tmp_path / "spool")
    spool = new_spool(folder, Destination("http://127.0.0.1:4040", "phl_example", "", 10))

    runs: Counter[str] = Counter()
    for request in map(spool.claim, spool.waiting()):
        runs.update({loss.service: loss.runs for loss in losses_in(request.file.read(), spool.key, REJECTED)})
        request.delete()

    assert (runs, os.listdir(folder)) == ({"job": 1}, [])


def test_files_are_private_and_have_no_credentials(tmp_path: Path) -> None:
    (folder := tmp_path / "spool").mkdir(mode=0o755)
    new_spool(folder, SHOP).store(b"profiles", 1).release()

    [file] = folder.iterdir()
    assert [stat.S_IMODE(path.stat().st_mode) for path in (folder, file)] == [0o700, 0o600]
    assert (file.read_bytes(), "secret" in file.name, "hunter" in file.name) == (b"profiles", False, False)


@pytest.mark.parametrize("folder_mode", [0o2770, 0o775, 0o777, 0o500])
@pytest.mark.parametrize("file_mode", [0o660, 0o666, 0o400])
def test_changed_modes_are_repaired(tmp_path: Path, folder_mode: int, file_mode: int) -> None:
    spool = new_spool(tmp_path, SHOP)
    (stored := spool.store(b"profiles", 1)).release()
    stored.path.chmod(file_mode)
    tmp_path.chmod(folder_mode)

    [claimed] = map(spool.claim, spool.waiting())

    with claimed.file:
        assert claimed.file.read() == b"profiles"
    assert [stat.S_IMODE(path.stat().st_mode) for path in (tmp_path, stored.path)] == [0o700, 0o600]


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can give a file to another user")
@pytest.mark.parametrize("planted", ["file", "folder", "link"])
def test_what_another_user_may_have_planted_is_left_with_a_notice(tmp_path: Path, planted: str) -> None:
    spool = new_spool(tmp_path, SHOP, notices := [])
    (stored := spool.store(b"profiles", 1)).release()
    if planted == "link":
        stored.path.symlink_to(stored.path.rename(tmp_path / "secret"))
    else:
        os.chown(stored.path if planted == "file" else tmp_path, 65534, 65534)

    assert not any(map(spool.claim, spool.waiting()))
    assert ["cannot be sent" in notice for notice in notices] == [True]


@pytest.mark.parametrize("change", [{"url": "http://other:4040"}, {"token": "phl_other"}, {"tenant": "billing"}])
def test_a_request_is_only_for_its_own_destination(tmp_path: Path, change: dict[str, str]) -> None:
    new_spool(tmp_path, SHOP).store(b"profiles", 1).release()

    assert new_spool(tmp_path, SHOP._replace(**change)).waiting() == []
    assert len(new_spool(tmp_path, SHOP._replace(upload_seconds=1)).waiting()) == 1


def test_a_request_has_one_sender_at_a_time(tmp_path: Path) -> None:
    spool = new_spool(tmp_path, SHOP)
    stored, [name] = spool.store(b"profiles", 1), spool.waiting()
    assert spool.claim(name) is None
    stored.release()

    claimed = spool.claim(name)
    assert claimed is not None
    assert (spool.claim(name), claimed.file.read()) == (None, b"profiles")
    claimed.delete()
    assert (spool.claim(name), spool.waiting()) == (None, [])


@pytest.mark.parametrize("seed", range(5))
def test_each_request_remains_or_is_counted_and_the_newest_remain(tmp_path: Path, seed: int) -> None:
    choices, now_ns = random.Random(seed), 10 * MAX_AGE_NS
    max_bytes = choices.choice([1500, 9000])
    spools = [new_spool(tmp_path, SHOP._replace(tenant=tenant), max_bytes=max_bytes) for tenant in "ab"]
    times = sorted(now_ns - choices.randrange(2 * MAX_AGE_NS) for _ in range(20))
    bodies = {queued_ns: run_of(str(queued_ns), choices.randrange(100)) for queued_ns in times}
    for queued_ns, body in bodies.items():
        choices.choice(spools).store(body, queued_ns).release()

    spools[0].waiting(now_ns)

    fitting = {time_ns for time_ns in times if sum(len(bodies[at]) for at in times if at >= time_ns) <= max_bytes}
    expired = {time_ns for time_ns in fitting if now_ns - time_ns > MAX_AGE_NS}
    assert {int(path.name[:20]) for path in tmp_path.iterdir()} == fitting - expired
    assert lost_runs(SPOOL_FULL) == Counter(map(str, set(times) - fitting))
    assert lost_runs(EXPIRED) == Counter(map(str, expired))


@pytest.mark.parametrize("local_days", [0, 8])
@pytest.mark.parametrize("server_days", [None, 0, 8])
def test_a_request_expires_only_if_two_clocks_agree(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, local_days: int, server_days: int | None
) -> None:
    now_ns, day_ns = time.time_ns(), 86_400 * 10**9
    other = new_spool(tmp_path, SHOP._replace(url="http://other"))
    other.store(run_of("job"), now_ns).release()
    monkeypatch.setattr(time, "time_ns", lambda: now_ns + local_days * day_ns)
    server_ns = None if server_days is None else now_ns + server_days * day_ns

    new_spool(tmp_path, SHOP).store(b"", time.time_ns()).release()
    sender = SpoolSender(Server().push, new_spool(tmp_path, SHOP), print, lambda: server_ns)
    sender.resume()
    sender.wait(HANG_SECONDS)

    is_expired = local_days == server_days == 8
    assert (len(other.waiting()), lost_runs(EXPIRED)["job"]) == (1 - is_expired, is_expired)


def test_an_outage_beyond_the_queues_memory_loses_nothing(tmp_path: Path) -> None:
    server, bodies = Server(PushError("Connection refused")), [b"%d" % number for number in range(MAX_REQUESTS + 5)]
    queue = new_queue(server, new_spool(tmp_path, SHOP))
    assert all(map(queue.put, bodies))
    assert (str(queue.flush(60)), len(list(tmp_path.iterdir()))) == ("Connection refused", len(bodies))
    server.error = None

    assert queue.flush(60) is None
    queue.spool_sender.wait(HANG_SECONDS)
    assert (sorted(server.stored), list(tmp_path.iterdir())) == (sorted(bodies), [])


def test_the_next_queue_sends_what_is_left_and_says_how_long_it_waited(tmp_path: Path) -> None:
    new_spool(tmp_path, SHOP).store(b"yesterday", time.time_ns() - 86_400 * 10**9).release()
    queue = new_queue(server := Server(), new_spool(tmp_path, SHOP))
    queue.put(b"today")

    assert queue.flush(60) is None
    queue.spool_sender.wait(HANG_SECONDS)
    assert server.stored == [b"today", b"yesterday"]
    assert server.waited_seconds == [pytest.approx(0, abs=60), pytest.approx(86_400, abs=60)]


@pytest.mark.parametrize(
    ("error", "remaining"), [(PushError("refused"), 1), (ServerBusyError("503"), 1), (PushRejectedError("400"), 0)]
)
def test_only_a_rejection_deletes_an_undelivered_request(tmp_path: Path, error: PushError, remaining: int) -> None:
    spool, rejections = new_spool(tmp_path, SHOP), []
    spool.store(run_of("job"), time.time_ns()).release()
    sender = SpoolSender(Server(error).push, spool, rejections.append, lambda: None)

    sender.resume()
    sender.wait(HANG_SECONDS)

    assert (len(spool.waiting()), len(rejections)) == (remaining, 1 - remaining)
    assert lost_runs(REJECTED)["job"] == 1 - remaining


def test_requests_that_never_get_through_do_not_hold_up_a_newer_one(tmp_path: Path) -> None:
    spool, attempts = new_spool(tmp_path, SHOP), []
    for age, body in enumerate([b"good", b"large", b"large", b"large"]):
        spool.store(body, time.time_ns() - age * 10**9).release()

    def push(body: bytes, _waited_seconds: int) -> None:
        attempts.append(body)
        raise ServerBusyError("HTTP 413") if body == b"large" else PushError("the test ends here")

    sender = SpoolSender(push, spool, print, lambda: None)
    sender.resume()
    sender.wait(HANG_SECONDS)

    assert attempts == [b"large", b"good"]


@pytest.mark.parametrize("is_outage", [False, True])
def test_the_folder_is_not_searched_for_each_upload(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_outage: bool
) -> None:
    listings, list_folder = [], os.listdir
    monkeypatch.setattr(os, "listdir", lambda path: listings.append(path) or list_folder(path))
    server = Server(PushError("Connection refused") if is_outage else None)
    queue = new_queue(server, new_spool(tmp_path, SHOP))

    for _ in range(20):
        queue.put(b"profiles")
        queue.flush(60)

    assert listings.count(tmp_path) == 1
    server.error = None
    assert queue.flush(60) is None


def test_nothing_is_spooled_until_a_local_server_has_been_found(tmp_path: Path) -> None:
    server = Server(absent := NoOwnServerError("no server"))
    queue = new_queue(server, new_spool(tmp_path, SHOP._replace(is_discovered=True)))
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
    queue = new_queue(server, new_spool(tmp_path / "file" / "spool", SHOP), notices)
    queue.put(b"profiles")
    queue.flush(60)
    server.error = None

    assert (queue.flush(60), server.stored) == (None, [b"profiles"])
    assert "Set XDG_STATE_HOME" in notices[0]
