"""Only one process has a name, and only a lease that is renewed ends a process."""

import os
import socket
from dataclasses import replace
from pathlib import Path

import pytest
import redis

from ring.errors import NameInUseError, RingStoreError
from ring.lease import RECLAIM_SECONDS, TAKEOVER_SECONDS, VALID_SECONDS, LeaseHolder, NameLease
from tests.support.ring.simulation.store import MemoryRingStore, SimulatedRedis

#: Above the highest process id of Linux.
DEAD_PID = 2**22 + 1


class Server(SimulatedRedis):
    def lease(self, process: str, store: MemoryRingStore | None = None, lock: str = "") -> NameLease:
        holder = LeaseHolder(process, f"host-{process}", 7, "", lock or process)
        return NameLease(store or MemoryRingStore(self), "a0", holder, self.seconds)

    def held(self, process: str, is_serving: bool = True) -> NameLease:
        lease = self.lease(process)
        assert not lease.is_valid
        assert lease.try_acquire()
        lease.renew(is_serving)
        return lease

    def wait(self, seconds: float) -> None:
        self.now_ms += round(1000 * seconds)


@pytest.fixture
def server() -> Server:
    return Server()


def assert_in_doubt(lease: NameLease, is_serving: bool = True) -> None:
    with pytest.raises(RingStoreError, match="the name a0"):
        lease.renew(is_serving)
    assert not lease.is_valid


def test_a_lease_expires_before_another_process_may_take_it(server: Server) -> None:
    assert VALID_SECONDS < RECLAIM_SECONDS <= TAKEOVER_SECONDS
    lease = server.held("first")
    server.wait(VALID_SECONDS - 0.25)
    assert lease.is_valid
    server.wait(0.25)
    assert not lease.is_valid


def test_a_contender_yields_to_a_renewal_and_releases_nothing(server: Server) -> None:
    first, second = server.held("first"), server.lease("second")
    assert not second.try_acquire()
    first.renew(True)
    with pytest.raises(NameInUseError, match=r"a0 is in use by process 7 on host-first.*PHLARE_INSTANCE_ID"):
        second.try_acquire()
    second.release()
    first.renew(True)
    assert (first.was_lost, second.was_lost) == (False, False)
    first.release()
    assert not first.is_valid
    assert second.try_acquire()


def test_a_takeover_needs_an_unbroken_wait_and_ends_the_former_holder(server: Server) -> None:
    store = MemoryRingStore(server)
    first, second = server.held("first"), server.lease("second", store)
    assert not second.try_acquire()
    store.is_connected = False
    with pytest.raises(redis.ConnectionError):
        second.try_acquire()
    store.is_connected = True
    for seconds in (TAKEOVER_SECONDS, TAKEOVER_SECONDS - 0.25):
        server.wait(seconds)
        assert not second.try_acquire()
    server.wait(0.25)
    assert second.try_acquire()
    second.renew(True)
    assert_in_doubt(first)
    second.renew(True)
    with pytest.raises(NameInUseError):
        first.renew(True)


def test_the_leases_of_dead_predecessors_end_no_process(server: Server) -> None:
    states = []
    for renewals, name in enumerate(("first", "second", "third")):
        server.restart_empty()
        lease = server.held(name)
        for _ in range(renewals):
            lease.renew(True)
        states.append(server.content)
    for server.content in states[:2]:
        assert_in_doubt(lease)
        server.wait(RECLAIM_SECONDS - 0.25)
        assert_in_doubt(lease)
    server.wait(0.25)
    lease.renew(True)
    assert lease.is_valid
    assert lease.was_lost


def test_a_holder_tells_a_lost_renewal_from_a_lost_response(server: Server) -> None:
    lease = server.held("first")
    earlier, written = server.content.copy(), lease._written
    for is_lost in (False, True):
        lease.renew(True)
        lease._written = written
        lease.renew(True)
        assert lease.was_lost is is_lost
        server.content = earlier


def test_a_starting_clone_yields_however_often_redis_is_emptied(server: Server) -> None:
    first = server.held("first")
    server.restart_empty()
    clone = server.held("clone", is_serving=False)
    first.renew(True)
    assert_in_doubt(clone, is_serving=False)
    server.restart_empty()
    assert_in_doubt(clone, is_serving=False)
    first.renew(True)
    with pytest.raises(NameInUseError):
        clone.renew(False)


def test_a_restart_in_the_same_directory_does_not_wait(server: Server) -> None:
    server.held("first", is_serving=False)
    assert not server.lease("elsewhere").try_acquire()
    assert server.lease("second", lock="first").try_acquire()


def test_only_the_same_lock_or_a_dead_pid_in_the_same_namespace_proves_an_end(tmp_path: Path) -> None:
    own, again, other = map(LeaseHolder.of_this_process, (tmp_path, tmp_path, tmp_path.parent))
    assert (own.host, own.pid) == (socket.gethostname(), os.getpid())
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    assert own.directory_lock.startswith(boot_id)
    assert own.pid_namespace.startswith(f"{boot_id} pid:")
    assert own.incarnation != again.incarnation
    dead = replace(other, pid=DEAD_PID)
    assert own.has_outlived(again)
    assert own.has_outlived(dead)
    assert not own.has_outlived(other)
    assert not own.has_outlived(replace(dead, pid_namespace="another container"))
    assert not replace(own, pid_namespace="").has_outlived(replace(dead, pid_namespace=""))
