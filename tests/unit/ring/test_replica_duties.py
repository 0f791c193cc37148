"""One replica at a time, step by step: what it reports, when it uploads, and what it restores."""

import itertools
import threading
from dataclasses import replace

import pytest

from ring.config import RingConfig
from ring.core.replication import UNREPLICATED, Replication
from ring.core.roster import NO_ROSTER, RosterMember
from ring.errors import NameInUseError, RingStoreError
from ring.lease import VALID_SECONDS, LeaseHolder, NameLease
from ring.replica import OLD_SETTINGS_SECONDS, STALE_VIEW_SECONDS, SYNC_ERRORS, Replica
from tests.support.ring.rings import instance
from tests.support.ring.simulation.storage import Archive, Disk
from tests.support.ring.simulation.store import MemoryRingStore, SimulatedRedis
from tests.support.waiting import HANG_SECONDS

CONFIGURED, OTHER = Replication(3, False), Replication(2, False)
DEADLINE_SECONDS = 5


class Site(SimulatedRedis):
    """Redis and the database, with the serving replicas ``a`` and ``b``."""

    def __init__(self, **settings: float) -> None:
        super().__init__()
        self.config, self.archive, self.operator = RingConfig(**settings), Archive(), MemoryRingStore(self)
        self.incarnations = map(str, itertools.count())
        self.a, self.b = Process(self, "a").serve(), Process(self, "b").serve()
        for process in (self.a, self.b):
            assert self.operator.publish(instance(process.name, [ord(process.name)], zone=process.name), None, "")
            assert process.replica.admit(None, needs_lease=True)
        self.wait(0, self.a, self.b)

    def wait(self, seconds: float, *processes: Process) -> None:
        self.now_ms += round(1000 * seconds)
        for process in processes:
            process.replica.sync()

    def member(self, name: str) -> RosterMember:
        return self.content.roster.members[name]

    def repairs(self) -> dict[str, str]:
        return {name: one.repair.cause for name, one in self.content.roster.members.items() if one.repair}


class Process:
    """A replica that has claimed its name, and its uploader."""

    def __init__(self, site: Site, name: str, disk: Disk | None = None, lock: str = "here", elsewhere: int = 0) -> None:
        self.name, self.disk, self.flushes, self.store = name, disk or Disk(), 0, MemoryRingStore(site)
        lease = NameLease(self.store, name, LeaseHolder(next(site.incarnations), "host", 1, "", lock), site.seconds)
        self.replica = Replica(
            self.store, site.config, lease, self.disk, site.archive, self, DEADLINE_SECONDS, site.seconds
        )
        self.has_name = self.replica.try_claim(lambda: elsewhere)

    def serve(self, is_damaged: bool = False) -> Process:
        assert self.has_name
        self.replica.on_replay_finished(is_damaged)
        assert self.replica.why_not_serving() == ""
        return self

    def pending_parts(self) -> frozenset[str]:
        return self.disk.pending

    def start_flush(self) -> None:
        self.flushes += 1


LOSS_OF_A = {"b": "a may have lost data"}
HEAD = frozenset({"head"})


@pytest.fixture
def site() -> Site:
    return Site()


def test_an_intact_disk_starts_no_repair(site: Site) -> None:
    for commits in range(3):
        site.a.disk.pending = HEAD
        site.a = Process(site, "a", site.a.disk).serve()
        assert (site.repairs(), site.member("a").replications, site.a.replica.may_be_copy) == ({}, {CONFIGURED}, False)
        assert site.a.replica.commits == site.a.disk.commits == site.operator.commits("a") == commits
        site.a.replica.on_commit()
        site.a.replica.sync()
        assert site.operator.commits("a") == commits + 1


def test_a_commit_whose_acks_were_never_sent_is_no_loss(site: Site) -> None:
    site.a.replica.on_commit()
    assert Process(site, "a", site.a.disk).serve().replica.commits == 1
    assert site.repairs() == {}


def test_a_new_member_is_recorded_without_data(site: Site) -> None:
    Process(site, "c").serve(is_damaged=True)
    assert (site.member("c"), site.repairs()) == (RosterMember("2", "here"), {})


def test_an_older_disk_that_is_also_damaged_still_counts_as_unreplicated(site: Site) -> None:
    Process(site, "a", Disk(pending=HEAD)).serve(is_damaged=True)
    assert site.member("a").replications == {CONFIGURED, UNREPLICATED}


def test_each_absent_member_starts_its_own_upload(site: Site) -> None:
    for flushes, name in enumerate("cd", 1):
        Process(site, name).serve()
        site.wait(0, site.a)
        site.wait(16, site.a)
        assert site.a.flushes == flushes


@pytest.mark.parametrize("has_data", [False, True])
@pytest.mark.parametrize("evidence", ["commits", "commits elsewhere", "no commits", "incarnation", "no roster"])
def test_an_older_disk_is_reported_before_the_replay_and_its_data_counts_as_unreplicated(
    site: Site, evidence: str, has_data: bool
) -> None:
    backup = replace(site.a.disk, pending=HEAD if has_data else frozenset())
    match evidence:
        case "commits":
            site.a.replica.on_commit()
            site.a.replica.sync()
        case "no commits":
            site.content.commits.clear()
        case "incarnation":
            Process(site, "a", site.a.disk)
        case "no roster":
            backup.roster = NO_ROSTER
    process = Process(site, "a", backup, elsewhere=int(evidence == "commits elsewhere"))
    assert (site.repairs(), site.member("a").replications) == (LOSS_OF_A, {CONFIGURED})
    assert process.replica.commits == backup.commits == int(evidence.startswith("commits"))
    request = site.member("b").repair
    process.replica.sync()
    process.serve()
    assert site.member("a").replications == ({CONFIGURED, UNREPLICATED} if has_data else {CONFIGURED})
    backup.pending = frozenset()
    process.replica.sync()
    assert (site.member("a").replications, site.member("b").repair) == ({CONFIGURED}, request)


def test_a_damaged_wal_is_reported_before_the_first_reply(site: Site) -> None:
    Process(site, "a", site.a.disk).serve(is_damaged=True)
    assert site.repairs() == LOSS_OF_A


def test_lost_files_are_reported_before_the_next_reply_and_the_roster_is_saved_again() -> None:
    for site, repairs in ((Site(), LOSS_OF_A), (Site(replication_factor=1), {})):
        site.a.disk.roster = NO_ROSTER
        site.a.replica.files_lost()
        assert site.a.replica.why_not_serving() == ""
        assert (site.repairs(), site.a.flushes, site.a.disk.roster) == (repairs, 1, site.content.roster)
        assert site.member("a").replications == {site.config.rules.replication}


def test_a_process_in_another_directory_waits_for_the_name_and_may_have_a_copy(site: Site) -> None:
    assert not Process(site, "a", lock="there").has_name
    site.a.replica.release()
    assert Process(site, "a", lock="there").replica.may_be_copy
    assert site.member("a").directory == "there"


def test_a_repair_also_waits_for_the_pushes_that_were_in_flight(site: Site) -> None:
    for flushes in (0, 2):
        site.operator.update_roster(lambda roster: roster.after_loss("a"))
        site.wait(0, site.b)
        site.wait(DEADLINE_SECONDS + STALE_VIEW_SECONDS - 0.25, site.b)
        assert (site.repairs(), site.b.flushes) == (LOSS_OF_A, flushes + 1)
        site.b.disk.pending = HEAD
        site.wait(0.25, site.b, site.b)
        assert (site.repairs(), site.b.flushes) == (LOSS_OF_A, flushes + 2)
        site.b.disk.pending = frozenset({"a later head"})
        site.wait(0, site.b)
        assert site.repairs() == {}


def test_nothing_is_repaired_or_joined_during_the_replay(site: Site) -> None:
    site.operator.update_roster(lambda roster: roster.after_loss("a"))
    site.wait(100, Process(site, "b", site.b.disk), Process(site, "c"))
    assert (site.repairs(), list(site.content.roster.members)) == (LOSS_OF_A, ["a", "b"])


def test_other_settings_are_recorded_until_their_writes_have_ceased_and_are_uploaded(site: Site) -> None:
    replica, disk = site.a.replica, site.a.disk
    for flushes, head in enumerate(("first", "second")):
        assert replica.admit(OTHER, needs_lease=True)
        disk.pending = frozenset({head})
        site.wait(OLD_SETTINGS_SECONDS - 0.25, site.a)
        assert site.a.flushes == flushes
        site.wait(0.25, site.a)
        assert (site.member("a").replications, site.a.flushes) == ({CONFIGURED, OTHER}, flushes + 1)
    disk.pending = frozenset()
    replica.sync()
    assert site.member("a").replications == {CONFIGURED}
    assert replica.admit(OTHER, needs_lease=False)
    assert site.member("a").replications == {CONFIGURED, OTHER}
    replica.sync()
    site.a.store.is_connected = False
    assert replica.admit(OTHER, needs_lease=True)
    assert replica.admit(None, needs_lease=True)


def test_without_redis_only_usual_writes_from_a_zones_own_redis_are_admitted(site: Site) -> None:
    assert Process(site, "d").serve().replica.admit(None, needs_lease=False)
    assert site.member("d").replications == {CONFIGURED}
    process = Process(site, "c").serve()
    process.store.is_connected = False
    assert process.replica.why_not_serving() == ""
    site.wait(VALID_SECONDS)
    assert process.replica.why_not_reading() == "partitioned"
    assert process.replica.admit(None, needs_lease=False)
    process.store.is_connected = True
    process.replica.sync()
    assert site.member("c").replications == {CONFIGURED}
    process.store.is_connected = False
    assert not process.replica.admit(OTHER, needs_lease=False)
    assert not process.replica.admit(OTHER, needs_lease=False)
    assert not process.replica.admit(None, needs_lease=True)
    process.replica.release()


def test_a_fenced_process_stays_fenced(site: Site) -> None:
    site.restart_empty()
    successor = Process(site, "a", lock="there").serve()
    with pytest.raises(RingStoreError):
        site.a.replica.sync()
    assert site.a.replica.fenced_by is None
    successor.replica.sync()
    for _ in range(2):
        with pytest.raises(NameInUseError):
            site.a.replica.sync()
        successor.replica.release()


@pytest.mark.parametrize("factor", [1, 2])
def test_the_data_of_a_forgotten_process_counts_as_unreplicated(factor: int) -> None:
    site = Site(replication_factor=factor, zone_awareness_enabled=True)
    site.a.disk.pending = HEAD
    site.operator.remove("a", "")
    site.a.replica.sync()
    assert site.member("a").replications == {Replication(factor, True), Replication(1, factor == 1)}


def test_a_move_is_recorded_before_it_is_published_and_only_once(site: Site) -> None:
    entry = site.content.entries["a"]
    site.a.replica.sync(entry)
    site.a.replica.sync(replace(entry, tokens=()))
    assert site.repairs() == {}
    site.a.replica.sync(replace(entry, tokens=(1,)))
    moving = site.content.roster
    assert (site.repairs().keys(), site.member("a").zone) == ({"a", "b"}, "a")
    site.a.replica.sync(replace(entry, tokens=(2**32 - 1,)))
    assert site.content.roster == moving
    site.operator.publish(replace(entry, tokens=(2,)), entry, "")
    site.a.replica.sync()
    assert site.member("b").repair != moving.members["b"].repair, "the publication restarts the wait"


@pytest.mark.parametrize("factor", [1, 2])
@pytest.mark.parametrize("is_redis_lost", [False, True])
def test_a_peer_without_heartbeats_starts_one_upload(factor: int, is_redis_lost: bool) -> None:
    site = Site(replication_factor=factor, auto_forget_seconds=100)
    if is_redis_lost:
        entry = site.content.entries["a"]
        site.restart_empty()
        site.content.entries["a"] = entry
    for seconds, flushes in ((0, 0), (0, 0), (15, 0), (0.01, factor - 1), (84.99, factor - 1)):
        site.wait(seconds)
        site.note_silence(site.config.silence_ms)
        site.a.replica.sync()
        assert site.a.flushes == flushes
    assert "b" in site.content.roster.members
    site.wait(1, site.a)
    assert ("b" in site.content.roster.departed) is is_redis_lost


def test_the_own_silence_starts_no_upload(site: Site) -> None:
    site.wait(HANG_SECONDS)
    site.operator.heartbeat("b")
    site.note_silence(site.config.silence_ms)
    site.a.replica.sync()
    assert site.a.flushes == 0


@pytest.mark.parametrize("has_database", [True, False])
def test_a_dead_member_is_still_known_after_the_last_one_has_left(site: Site, has_database: bool) -> None:
    site.archive.is_available = has_database
    site.a.replica.leave()
    site.a.replica.sync()
    assert list(site.content.roster.members) == ["b"]
    assert (site.a.disk.roster == NO_ROSTER) is has_database
    site.restart_empty()
    Process(site, "a", site.a.disk)
    assert site.content.roster.absent(site.operator.load().view.ring) == {"b": "b"}


def test_after_a_cold_start_pushes_work_without_the_database_but_reads_wait_for_it(site: Site) -> None:
    site.a.replica.sync_archive()
    site.archive.is_available = False
    site.a.replica.sync_archive()  # nothing has changed
    assert Process(site, "a", site.a.disk).serve().replica.why_not_reading() == ""
    site.restart_empty()
    replica = Process(site, "c").serve().replica
    assert replica.admit(None, needs_lease=True)
    with pytest.raises(SYNC_ERRORS):
        replica.sync_archive()
    assert "database" in replica.why_not_reading()
    site.archive.is_available = True
    replica.sync_archive()
    assert replica.why_not_reading() == ""
    assert site.archive.roster.members.keys() == site.content.roster.members.keys() == {"a", "b", "c"}


def test_an_outdated_redis_is_reset_once_even_if_its_roster_is_current(site: Site) -> None:
    outdated = site.content.copy()
    site.wait(1, site.a, site.b)
    site.content = outdated
    site.a.replica.sync()
    assert (site.content.entries, site.content.commits) == ({}, {"a": 0})
    epoch = site.content.epoch
    site.wait(1, site.b, site.a)
    assert (site.content.epoch, site.content.commits, site.repairs()) == (epoch, {"a": 0, "b": 0}, {})


def test_a_start_resets_an_outdated_redis_and_a_departed_member_stays_away(site: Site) -> None:
    outdated = site.content.copy()
    site.b.replica.leave()
    site.content = outdated
    Process(site, "c")
    assert site.content.roster.id not in ("", None, outdated.roster.id)
    assert (site.content.entries, list(site.content.roster.members)) == ({}, ["a"])


def test_a_disk_that_was_checked_against_an_outdated_redis_counts_as_lost(site: Site) -> None:
    outdated, backup = site.content.copy(), site.a.disk.copy()
    site.a.replica.on_commit()
    site.wait(1, site.a, site.b)
    site.content = outdated
    Process(site, "a", backup).serve()
    assert site.repairs() == {}
    site.b.replica.sync()
    assert site.repairs().items() >= LOSS_OF_A.items()


def test_a_change_that_was_lost_after_the_last_renewal_is_restored(site: Site) -> None:
    roster = site.content.roster
    site.a.replica.admit(OTHER, needs_lease=True)
    site.b.replica.sync()
    site.content.roster, site.content.revision = roster, site.content.revision - 1
    site.b.replica.sync()
    assert site.member("a").replications == {CONFIGURED, OTHER}
    assert site.content.roster.id not in ("", None, roster.id)


def test_a_write_during_the_upload_of_its_kind_needs_another_upload(site: Site) -> None:
    for head in ("first", "second"):
        site.a.disk.pending = frozenset({head})
        assert site.a.replica.admit(OTHER, needs_lease=True)
        site.wait(OLD_SETTINGS_SECONDS, site.a)
        assert OTHER in site.member("a").replications


def test_the_record_of_a_first_write_wakes_the_archiving_thread() -> None:
    replica = Process(Site(), "c").serve().replica
    replica.wait_for_change(0)
    archiver = threading.Thread(target=replica.wait_for_change, args=[3600], daemon=True)
    archiver.start()
    assert replica.admit(None, needs_lease=True)
    archiver.join(HANG_SECONDS)
    assert not archiver.is_alive()
