"""An ingester's part in the invariant of :mod:`ring.core.roster`: it reports its own losses, and repairs others'.

A disk is *intact* if the last process under the name wrote it, and if it has every commit that was acknowledged. For
the second check, the number of commits is stored on the disk, and is sent to Redis ahead of the acks. Any doubt counts
as a loss, which costs only an early upload.

If Redis goes back to an earlier state, none of its entries and commit counts can be trusted. The first ingester that
notices deletes them, which leaves the one case of an emptied Redis.
"""

import itertools
import logging
import math
import struct
import threading
import zlib
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import replace
from typing import Protocol

import redis

from ring.config import RingConfig
from ring.core.desc import Instance
from ring.core.replication import UNREPLICATED, Replication
from ring.core.roster import NO_ROSTER, Repair, Roster, RosterMember
from ring.errors import NameInUseError, RingError
from ring.lease import NameLease
from ring.redis_store import LoadedRing, RedisRingStore

logger = logging.getLogger(__name__)

SYNC_ERRORS = (redis.RedisError, OSError, RingError)
#: Data that was sent with other settings than the ingester's is uploaded once no more has arrived for this long.
#: Uploading after each push would create many small blocks while the web processes are restarted.
OLD_SETTINGS_SECONDS = 60.0
#: How long a distributor may still use the previous version of the ring.
STALE_VIEW_SECONDS = 2.0
#: Stands for the checksum of tokens that are about to be published.
_MOVING = -1


class ReplicaDisk(Protocol):
    """The state that is stored beside the WAL. Writes fail silently, so that a full disk still serves reads."""

    def load(self) -> tuple[Roster, int]:
        """Return the saved roster and commit count, or ``NO_ROSTER`` and 0."""

    def save_roster(self, roster: Roster) -> None: ...

    def save_commits(self, commits: int) -> None: ...


class RosterArchive(Protocol):
    """The copy of the roster in the database, which does not depend on which ingesters return."""

    def update(self, change: Callable[[Roster], Roster]) -> None:
        """Replace the copy with ``change(copy)``, retrying on concurrent updates. Raises RingStoreError."""


class Uploader(Protocol):
    """Moves an ingester's data to the bucket."""

    def pending_parts(self) -> frozenset[str]:
        """Return the ids of the heads and blocks that are not in the catalogue."""

    def start_flush(self) -> None:
        """Start uploading all of them, and retry until that succeeds."""


class Replica:
    """Maintains one ingester's lease and its record in the roster. Thread-safe.

    Call ``try_claim`` until it succeeds, then ``sync`` every second, and ``opened`` after the WAL replay. Call
    ``sync_archive`` and ``wait_for_change`` in turn from another thread, so that a slow database delays no push.
    """

    def __init__(
        self,
        store: RedisRingStore,
        config: RingConfig,
        lease: NameLease,
        disk: ReplicaDisk,
        archive: RosterArchive,
        uploader: Uploader,
        push_deadline_seconds: float,
        clock_seconds: Callable[[], float],
    ) -> None:
        self._store = store
        self._config = config
        self._configured = config.rules.replication
        self._lease = lease
        self._name = lease.name
        self._disk = disk
        self._archive = archive
        self._archived: Roster | None = None  # the archive has at least this version
        self._has_changed = threading.Event()
        self._is_known_to_redis = False  # Redis still had a commit count of this ingester when it started
        self._roster_ids = (f"{lease.holder.incarnation}.{number}" for number in itertools.count())
        self._uploader = uploader
        # A push that a lost disk has acknowledged can still reach its quorum here, until its deadline.
        self._settle_seconds = push_deadline_seconds + STALE_VIEW_SECONDS
        self._clock_seconds = clock_seconds
        self._lock, self._commit_lock = threading.RLock(), threading.Lock()
        self._saved, self.commits = NO_ROSTER, 0
        self._has_read_disk = False
        self._sent_commits: tuple[str, int] | None = None  # with the id of the roster at that time
        self._loaded: LoadedRing | None = None
        self._is_open = self._has_left = self._has_unknown_data = self._has_unreported_loss = False
        self._last_write_seconds: dict[Replication, float] = {}
        self._admitted: set[Replication] = set()  # must be in the roster
        self._recorded: frozenset[Replication] = frozenset()  # are in the roster, so that writes need not wait
        self._repair: tuple[Repair, float] | None = None  # the latest request, and when it was first read
        self._absent_since_seconds: dict[str, float] = {}
        self._uploads: dict[Repair | Replication, frozenset[str]] = {}  # the parts that each record waits for
        self._silent: Collection[str] = ()
        #: Whether a copy of this directory may have been used elsewhere. The two then have heads with the same ids.
        self.may_be_copy = False
        self.fenced_by: NameInUseError | None = None  #: set for good once another process has the name

    # ------------------------------------------------------------------------------------------------- lifecycle

    def try_claim(self, commits_elsewhere: Callable[[], int] = int) -> bool:
        """Take the name and check the disk. Return False if the caller must try again. Raises ``SYNC_ERRORS``.

        ``commits_elsewhere`` returns the commit count on the ingester's own Redis, if it has one.
        """
        with self._lock:
            if not self._has_read_disk:  # only now, because the caller has locked the directory
                self._saved, self.commits = self._disk.load()
                self._has_read_disk = True
            if not self._lease.try_acquire():
                return False
            self._restore(self._saved)
            with suppress(*SYNC_ERRORS):
                self.sync_archive()
            records = (roster.members.get(self._name) for roster in (self._saved, self._store.load().roster))
            directories = {record.directory for record in records if record is not None}
            self.may_be_copy |= bool(directories - {self._lease.holder.directory_lock})
            acknowledged = self._store.commits(self._name)
            highest = max(self.commits, acknowledged or 0, commits_elsewhere())
            self._is_known_to_redis = acknowledged is not None
            self._has_unreported_loss = acknowledged is None or self.commits < highest
            self._update_roster()
            self.commits = highest
            self._disk.save_commits(highest)
            return True

    def on_replay_finished(self, is_damaged: bool) -> None:
        """Record the end of the WAL replay. The next ``sync`` reports it, and the ingester serves only after that."""
        with self._lock:
            self._is_open = True
            self._has_unreported_loss |= is_damaged
            self._has_unknown_data &= bool(self._uploader.pending_parts())
            self._lease.invalidate()

    def files_lost(self) -> None:
        """Handle the loss of WAL files whose data is still in memory."""
        with self._lock:
            self._has_unreported_loss = True
        self._uploader.start_flush()

    def sync(self, next_entry: Instance | None = None) -> None:
        """Renew the lease, update the roster and advance repairs. Raises ``SYNC_ERRORS``.

        ``next_entry`` is a ring entry that the ingester is about to publish.
        """
        with self._lock:
            if self.fenced_by is not None:
                raise self.fenced_by
            try:
                self._lease.renew(self._is_open)
                if not self._has_left:
                    if self._lease.was_lost:
                        self._restore(self._saved, has_lost_updates=True)
                        self._lease.was_lost, self._loaded = False, None
                    loaded = self._update_roster(next_entry)
                    self._record_commits()
                    self._watch_peers(loaded)
            except SYNC_ERRORS as error:
                self._lease.invalidate()
                if isinstance(error, NameInUseError):
                    self.fenced_by = error
                raise

    def sync_archive(self) -> None:
        """Merge the archived roster into that of Redis, and archive the result. Raises ``SYNC_ERRORS``."""
        if (saved := self._saved) is not self._archived:
            self._archive.update(self._restore)
            self._archived = saved

    def wait_for_change(self, timeout_seconds: float) -> None:
        """Wait until the roster has changed since the last call.

        A change must be archived at once. If Redis loses the record of a first write, the ingester seems to be empty.
        """
        self._has_changed.wait(timeout_seconds)
        self._has_changed.clear()

    def leave(self) -> None:
        """Leave the roster. Everything must be uploaded, and no more writes be accepted. Raises ``SYNC_ERRORS``."""
        with self._lock:
            self.sync()
            self._saved = self._store.update_roster(
                lambda roster: self._merged(roster, self._saved).without(self._name)
            )
            self._has_left = True
            self._disk.save_roster(self._saved)
        # The copy on the disk would become outdated, but it may be the last one until the archive has its content.
        with suppress(*SYNC_ERRORS):
            self.sync_archive()
            self._disk.save_roster(NO_ROSTER)

    def release(self) -> None:
        """Free the name at the end of the process."""
        with self._lock, suppress(*SYNC_ERRORS):
            self._lease.release()

    # --------------------------------------------------------------------------------------------------- serving

    def why_not_serving(self) -> str:
        """Return why the ingester must not respond under its name, or an empty string."""
        try:
            if self._has_unreported_loss or not self._lease.is_valid:
                self.sync()
        except SYNC_ERRORS as error:
            return str(error) or type(error).__name__
        return ""

    def why_not_reading(self) -> str:
        """Like ``why_not_serving``, for queries. A reply also vouches that the roster lacks no member."""
        if self._archived is None and not self._is_known_to_redis:
            return "the list of ingesters has not been read from the database yet"
        return self.why_not_serving()

    def admit(self, replication: Replication | None, needs_lease: bool) -> bool:
        """Record how a write was sent, and return whether it may be stored. None stands for the ingester's settings.

        ``needs_lease`` is false for pushes on a zone's own Redis, which continue while the main Redis is unavailable.
        """
        replication = replication or self._configured
        self._last_write_seconds[replication] = self._clock_seconds()
        if replication in self._recorded:
            return True
        if not needs_lease and not self._lease.is_valid and replication == self._configured:
            self._admitted.add(replication)
            return True
        with self._lock, suppress(*SYNC_ERRORS):
            self._uploads.pop(replication, None)
            self._admitted.add(replication)
            self.sync()
            self._recorded |= {replication}
        return replication in self._recorded

    def on_commit(self) -> None:
        """Count a commit, after its fsync and before its acks."""
        with self._commit_lock:
            self._disk.save_commits(self.commits + 1)
            self.commits += 1

    # ---------------------------------------------------------------------------------------------------- roster

    def _update_roster(self, next_entry: Instance | None = None) -> LoadedRing:
        if self._loaded is None or self._loaded.version != self._store.version():
            self._loaded = self._store.load()
        loaded = self._loaded
        entry = loaded.view.ring.get(self._name)
        uploaded = self._advance_uploads(loaded.roster)

        def change(roster: Roster) -> Roster:
            roster = self._with_own_record(self._merged(roster, self._saved), uploaded, has_entry=entry is not None)
            return _with_position(roster, next_entry or entry, is_published=next_entry is None)

        roster = loaded.roster if change(loaded.roster) == loaded.roster else self._store.update_roster(change)
        if roster != self._saved or self._has_unreported_loss:
            self._disk.save_roster(roster)
            self._saved = roster
            self._has_changed.set()
        self._has_unreported_loss = False
        self._has_unknown_data &= not self._is_open
        return loaded

    def _record_commits(self) -> None:
        """Send the commit count if it has changed, or if Redis has lost its data."""
        roster_id, commits = self._saved.id, self.commits
        if self._sent_commits != (roster_id, commits):
            self._store.record_commits(self._name, commits)
            self._sent_commits = roster_id, commits

    def _restore(self, copy: Roster, has_lost_updates: bool = False) -> Roster:
        """Return the roster of Redis, after adding what only ``copy`` has."""

        def reset(roster: Roster) -> Roster:
            # With another id, the roster has already been restored since the loss.
            if roster.id and (roster.lacks_updates_of(copy) or (has_lost_updates and roster.id == copy.id)):
                logger.info("ring reset instance=%s cause=Redis lacks the latest changes", self._name)
                restored = roster.merged(copy, is_outdated=True)
                return replace(restored, id=next(self._roster_ids), restored_from=(copy.id, copy.version))
            return roster

        with self._lock:
            self._store.update_roster(reset, resets_ring=True)
            return self._store.update_roster(lambda roster: self._merged(roster, copy))

    def _merged(self, roster: Roster, copy: Roster) -> Roster:
        if not roster.id or roster.lacks_updates_of(copy):
            roster = replace(roster, id=next(self._roster_ids))  # makes the other ingesters merge their copies too
        return roster if roster.id == copy.id else roster.merged(copy)

    def _with_own_record(self, roster: Roster, uploaded: Collection[Repair | Replication], has_entry: bool) -> Roster:
        incarnation, directory = self._lease.holder.incarnation, self._lease.holder.directory_lock
        member, saved = roster.members.get(self._name), self._saved.members.get(self._name)
        unknown = UNREPLICATED if self._configured.factor > 1 else self._configured
        if member is None:
            if not self._is_open:
                return roster
            if has_entry and self._has_unreported_loss:  # its predecessor ran a release without a roster
                roster = roster.after_loss(self._name)
            # The ingester was forgotten or upgraded, so nothing is known about the replicas of its data.
            replications = frozenset({unknown} if self._uploader.pending_parts() else ()) | self._admitted
            return roster.with_member(self._name, RosterMember(incarnation, directory, replications=replications))
        is_same_disk = member.incarnation == incarnation or (
            saved is not None and saved.incarnation == member.incarnation
        )
        if self._has_unreported_loss or not is_same_disk:
            roster = roster.after_loss(self._name)
            self._has_unknown_data |= not self._is_open  # an older disk may have data that the record does not cover
        replications = member.replications.difference(uploaded) | self._admitted
        if self._has_unknown_data and self._is_open:
            replications |= {unknown}
        repair = None if member.repair in uploaded else member.repair
        updated = replace(
            member, incarnation=incarnation, directory=directory, replications=replications, repair=repair
        )
        return roster if updated == member else roster.with_member(self._name, updated)

    # --------------------------------------------------------------------------------------------------- repairs

    def _advance_uploads(self, roster: Roster) -> set[Repair | Replication]:
        """Start the uploads that the own record calls for, and return those of its items whose data is uploaded."""
        member = roster.members.get(self._name)
        if member is None or not self._is_open:
            return set()
        outdated = member.replications - {self._configured}
        due: list[Repair | Replication] = [replication for replication in outdated if self._try_retire(replication)]
        if member.repair is not None:
            if self._repair is None or self._repair[0] != member.repair:
                self._repair = member.repair, self._clock_seconds()
                logger.info("ring repair started instance=%s cause=%s", self._name, member.repair.cause)
                self._uploader.start_flush()
            if self._clock_seconds() - self._repair[1] >= self._settle_seconds:
                due.append(member.repair)
        pending = self._uploader.pending_parts() if due else frozenset()
        if pending and not self._uploads.keys() >= set(due):
            self._uploader.start_flush()
        self._uploads = {item: self._uploads.get(item, pending) & pending for item in due}
        return {item for item, parts in self._uploads.items() if not parts}

    def _try_retire(self, replication: Replication) -> bool:
        """Return whether writes with ``replication`` have ceased. If so, ``admit`` must record the next one again."""
        # ``admit`` takes no lock. It writes the time and then reads the set, so the order here is the reverse.
        recorded, self._recorded = self._recorded, self._recorded - {replication}
        if self._clock_seconds() - self._last_write_seconds.get(replication, -math.inf) >= OLD_SETTINGS_SECONDS:
            self._admitted.discard(replication)
            return True
        self._recorded = recorded
        return False

    def _watch_peers(self, loaded: LoadedRing) -> None:
        """Upload when a peer's heartbeats stop, in case it never returns. Apply auto-forget to absent members."""
        if not self._is_open:
            return
        now_seconds = self._clock_seconds()
        # A member that was lost together with Redis has no entry, and so no heartbeat that could become old.
        absent = loaded.roster.members.keys() - loaded.view.ring.instances.keys()
        self._absent_since_seconds = {name: self._absent_since_seconds.get(name, now_seconds) for name in absent}
        silent = set(loaded.silent)
        for name, since_seconds in self._absent_since_seconds.items():
            if now_seconds - since_seconds > self._config.silence_ms / 1000:
                silent.add(name)
            if 0 < self._config.auto_forget_seconds < now_seconds - since_seconds:
                self._store.remove(name, f"forgotten by {self._name}: absent for too long")
        if silent.difference(self._silent, [self._name]) and self._configured.factor > 1:
            self._uploader.start_flush()
        self._silent = silent


def _with_position(roster: Roster, entry: Instance | None, is_published: bool) -> Roster:
    if entry is None or not entry.tokens or entry.id not in roster.members:
        return roster
    recorded = roster.members[entry.id].tokens_checksum
    checksum = zlib.crc32(struct.pack(f"<{len(entry.tokens)}I", *entry.tokens))
    if is_published or checksum == recorded:
        return roster.with_position(entry.id, entry.zone, checksum)
    # An update of the roster makes the lifecycler draw new tokens and retry. That retry must not cause another update.
    return roster.with_position(entry.id, entry.zone, None if recorded is None else _MOVING)
