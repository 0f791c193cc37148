"""The distributor of profiles: validates a push and waits until a quorum of ingesters has stored it.

Each profile is decoded, validated, normalised and grouped by sample labels (:mod:`ingest.profiles.fast_path`, or
:mod:`ingest.profiles.prepare` as the slow path). The resulting series are placed on the ring and encoded as one record
per replica set. An invalid profile does not affect the other profiles.

Small pushes are prepared in batches. The first request thread that gets the lock prepares the queued pushes and submits
them together; the other threads wait for their own result. This avoids a GIL hand-over at every step. Under load, a
:class:`~ingest.distributor.commit_delay.CommitDelay` makes the batches larger. A large push is prepared by its own
request thread, so that it does not delay other pushes. So is a small push that turns out to be expensive.
"""

import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from operator import attrgetter
from typing import Any

from ingest.distributor.batcher import Batcher, PushWait, Write
from ingest.distributor.commit_delay import MAX_DELAY_SECONDS, CommitDelay
from ingest.distributor.deltas import DeltaTotals
from ingest.distributor.ha_tracker import HATracker
from ingest.distributor.ports import NoReplicaSet, Placement, ReplicaSet
from ingest.distributor.rates import RateLimiter
from ingest.distributor.samples import SampleDistributor
from ingest.distributor.series import GroupSeries, SeriesLimiter, series_of
from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.profiles.backlog import limits_after_wait
from ingest.profiles.budget import CURRENT_BUDGET, MAX_ITEMS, RequestBudget, too_many_items
from ingest.profiles.fast_path import FastPathDecoder, FastPathGroup, FastPathProfile
from ingest.profiles.labels.labels import (
    about_series,
    byte_length,
    prepare_series_labels,
)
from ingest.profiles.limits import Limits
from ingest.profiles.pprof.gunzip import claimed_bytes as claimed_size
from ingest.profiles.prepare import PreparedGroup, PreparedProfile, inflate_profile, prepare_message
from ingest.profiles.reasons import Reason, Rejection
from ingest.profiles.record.acks import AckCode
from ingest.profiles.record.identity import GroupIds, id_text
from ingest.profiles.stacks.columns import Labels
from ingest.scheduling.safe_points import uninterrupted
from ingest.scheduling.watch import CostBudget, RequestStoppedError
from ingest.scheduling.watchdog import run_within, shield_request
from ring.core.quorum import QuorumOutcome

#: Retry-After of a failed push: long enough for a restarted ingester to rejoin.
RETRY_AFTER_SECONDS = 2
#: The limits up to which a push is prepared in a batch: its compressed size, its decompressed size, and its numbers of
#: series and profiles.
TAKES_TURNS_BYTES = 256 << 10
MAX_BATCHED_INFLATED_BYTES = 2 << 20
MAX_BATCHED_ITEMS = 64
#: Pushes that one thread prepares before it submits them.
MAX_JOBS_PER_BATCH = 32
#: What one push may use while the pushes of all tenants wait for it.
BATCH_BUDGET = CostBudget(cpu_seconds=0.1, memory_bytes=64 << 20)
#: After a push has exceeded that budget, its tenant's pushes are not prepared in batches for this long.
UNBATCHED_SECONDS = 60.0

_PROFILES, _RAW_BYTES, _OUTCOME = attrgetter("profiles"), attrgetter("raw_bytes"), attrgetter("outcome")
_PLACEMENT, _ID, _SAMPLES = attrgetter("placement"), attrgetter("profile_id"), attrgetter("samples")

#: The rejection reason for each client error that ingesters can return.
REASON_OF_CODE = {AckCode.TOO_OLD: Reason.OUT_OF_ORDER}
#: The message for each of these errors.
_MESSAGE_OF_CODE = {
    AckCode.TOO_OLD: (
        "The profile is older than the newest stored profile by more than the out-of-order window. Send it "
        "sooner, check the clocks of all senders, or widen the out-of-order window."
    )
}


@dataclass(slots=True)
class _Part:
    """The sample groups of one profile that are sent to the same replica set."""

    write: Write
    groups: Sequence[FastPathGroup | PreparedGroup]


@dataclass(slots=True)
class _Item:
    """One profile of a push in progress."""

    result: ItemResult  #: its result if all parts are stored
    prepared: FastPathProfile | PreparedProfile | None = None  #: None if there is nothing to store
    placements: list[str] = field(default_factory=list)  #: placement string of each group
    series: list[GroupSeries] = field(default_factory=list)  #: series of each group, once looked up
    parts: list[_Part] = field(default_factory=list)  #: their writes decide the result


class _Job:
    """One push in progress. The thread that prepares the push fills in its items and writes."""

    __slots__ = (
        "budget", "is_deferred", "is_sent", "items", "known", "new_items", "read_ns", "rejection", "series", "tenant",
        "wait", "writes",
    )  # fmt: skip

    def __init__(self, tenant: str, series: Sequence[RawSeries], budget: RequestBudget) -> None:
        self.tenant = tenant
        self.series = series
        self.budget = budget  #: the budget of this push's request; the preparing thread may belong to another request
        self.is_deferred = False  #: the push is larger or slower than a batch allows, so its own thread prepares it
        self.known: list[CachedSeries] = []  #: cache entry of each series
        self.read_ns = 0  #: when it was prepared
        self.wait = PushWait(1)  # the preparation counts as one unresolved write
        self.is_sent = False  #: whether all writes have been submitted
        self.items: list[_Item] = []  #: one per profile
        #: Items whose series must be registered first. The push's own thread registers them, so that other pushes need
        #: not wait.
        self.new_items: list[_Item] = []
        self.writes: list[Write] = []  #: the writes of all items
        self.rejection: Rejection | Exception | None = None  #: why the whole push is rejected

    def reject(self, why: Rejection | Exception) -> None:
        """Reject the whole push, including the profiles that are already prepared."""
        self.rejection = why
        self.writes, self.new_items = [], []

    def defer(self) -> None:
        """Discard the prepared writes, so that the push's own request thread prepares the push instead."""
        self.is_deferred = True
        self.writes, self.new_items = [], []


class Distributor:
    """Stores pushes. Thread-safe; one per process."""

    def __init__(
        self,
        placement: Placement,
        batcher: Batcher,
        limits_of: Callable[[str], Limits],
        now_ns: Callable[[], int],
        deadline_seconds: float,
        admission: Callable[[], Rejection | None] = lambda: None,
        rates: RateLimiter | None = None,
        series: SeriesLimiter | None = None,
        elections: HATracker | None = None,
        hash_seed: int = 0,
        totals: DeltaTotals | None = None,
    ) -> None:
        """Create the distributor.

        ``admission`` is called before any work is done. It returns the reason why pushes cannot be accepted now, or
        None. ``hash_seed`` must be unpredictable, so that a sender cannot choose colliding labels.

        Without ``rates`` and ``series``, the limits shared between distributors are not enforced. Without
        ``elections``, HA replicas of Prometheus are stored separately. Without ``totals``, delta metrics are rejected.
        """
        self._jobs: deque[_Job] = deque()  # waiting to be prepared
        self._batched: set[_Job] = set()  # waiting to be prepared, or for acks
        self._unbatched_until: dict[str, float] = {}  # monotonic seconds by tenant; guarded by _prepares
        self._delay = CommitDelay()
        self._prepares = threading.Lock()
        self._memory = SeriesCache()
        self._placement = placement
        self._batcher = batcher
        self._limits_of = limits_of
        self._now_ns = now_ns
        self._deadline_seconds = deadline_seconds
        self._admission = admission
        self._rates = rates
        self._series = series
        #: Stores samples of metrics, within the same limits.
        self.samples = SampleDistributor(
            placement,
            batcher,
            limits_of,
            now_ns,
            deadline_seconds,
            admission,
            rates,
            series,
            elections,
            hash_seed,
            totals,
        )

    def push(self, tenant: str, series: Sequence[RawSeries], push_id: str, waited_ns: int = 0) -> PushResult:
        """Store every profile of ``series``, which have waited for ``waited_ns`` at their sender.

        Returns when every profile has either reached a quorum or been rejected, or when the deadline passes.
        """
        closed = self._admission()
        if closed is not None:
            return PushResult(push_id, (), closed, RETRY_AFTER_SECONDS)
        limits = limits_after_wait(self._limits_of(tenant), waited_ns)
        profiles = list(chain.from_iterable(map(_PROFILES, series)))
        if not profiles:
            return PushResult(push_id, (), Rejection(Reason.NO_PROFILES, "The request contains no profile."))
        items = max(len(series), len(profiles))
        if items > MAX_ITEMS:
            return PushResult(push_id, (), too_many_items("profiles", MAX_ITEMS))
        sent_bytes = sum(map(len, profiles))
        job = _Job(tenant, series, CURRENT_BUDGET.get() or RequestBudget(sent_bytes, limits.ingestion_body_limit_bytes))
        claimed_bytes = label_bytes = 0
        for raw_series in series:
            known = self._memory.series(tenant, raw_series.labels, limits)
            job.known.append(known)
            label_bytes += known.label_bytes
        for raw in profiles:
            # Decompression stops at the size limit.
            claimed_bytes += min(claimed_size(raw), limits.max_profile_size_bytes)
        if self._rates is not None:
            over = self._rates.admit(tenant, claimed_bytes + label_bytes, limits)
            if over is not None:
                return PushResult(push_id, (), over.rejection, over.retry_after_seconds)
        until_seconds = time.monotonic() + self._deadline_seconds
        is_small = sent_bytes <= TAKES_TURNS_BYTES and claimed_bytes <= MAX_BATCHED_INFLATED_BYTES
        is_batched = is_small and items <= MAX_BATCHED_ITEMS
        if is_batched:
            uninterrupted(self._wait_in_batch, job, until_seconds)  # this thread also works for other pushes
        if not is_batched or (job.is_deferred and not job.wait.open):
            job.is_deferred = False
            self._prepare(job, is_batched=False)
            shield_request()
            self._submit([job])
            self._wait(job, until_seconds)
        shield_request()
        if job.new_items and not job.wait.open:
            self._admit_series(job)
            self._submit([job])
            self._wait(job, until_seconds)
        if isinstance(job.rejection, Exception):
            raise job.rejection
        if job.rejection is not None:
            return PushResult(push_id, (), job.rejection)
        if job.is_sent:
            results = tuple(map(_settle, job.items))
        else:
            with suppress(ValueError):
                self._jobs.remove(job)
            results = _unsent(series)
        more_bytes = sum(map(_RAW_BYTES, results)) - claimed_bytes
        if more_bytes > 0 and self._rates is not None:
            self._rates.charge(tenant, more_bytes, limits)
        failed = Outcome.FAILED in map(_OUTCOME, results)
        return PushResult(push_id, results, retry_after_seconds=RETRY_AFTER_SECONDS if failed else None)

    def _wait_in_batch(self, job: _Job, until_seconds: float) -> None:
        """Queue a push for the next batch, and wait until it is resolved or the deadline passes."""
        self._batched.add(job)
        try:
            self._delay.observe_concurrency(len(self._batched))
            self._jobs.append(job)
            self._wait(job, until_seconds)
        finally:
            self._batched.remove(job)

    def _wait(self, own: _Job, until_seconds: float) -> None:
        """Wait until the push is resolved or the deadline passes.

        Until the push is sent, this thread prepares the queued pushes once they are due, unless another thread is
        already doing so.
        """
        jobs, delay = self._jobs, self._delay
        started_seconds = None  # when this thread started to prepare a batch
        while own.wait.open and (now_seconds := time.monotonic()) < until_seconds:
            pause_seconds = until_seconds - now_seconds
            if not own.is_sent:
                delay_seconds = delay.remaining_seconds(len(jobs), now_seconds)
                if jobs and not delay_seconds and self._prepares.acquire(blocking=False):
                    started_seconds = now_seconds
                    delay.start_batch(now_seconds)
                    self._submit(self._prepare_queued())
                    continue
                # The thread of the oldest push wakes when the delay ends. The other threads wake only in case that
                # thread has given up.
                is_timer = delay_seconds and self._oldest_job() is own
                pause_seconds = min(pause_seconds, delay_seconds if is_timer else MAX_DELAY_SECONDS)
            self._batcher.wait(own.wait, pause_seconds)
        if started_seconds is not None:
            delay.observe_duration(time.monotonic() - started_seconds)

    def _prepare_queued(self) -> list[_Job]:
        """Prepare one batch of the queued pushes and return those pushes.

        The caller must have acquired the preparation lock. This method releases it.
        """
        prepared: list[_Job] = []
        try:
            while self._jobs and len(prepared) < MAX_JOBS_PER_BATCH:
                prepared.append(self._jobs.popleft())
                self._prepare_in_batch(prepared[-1])
        finally:
            self._prepares.release()
        if (oldest := self._oldest_job()) is not None:
            oldest.wait.wake()  # its thread takes over the queue
        return prepared

    def _prepare_in_batch(self, job: _Job) -> None:
        if job.tenant in self._unbatched_until and time.monotonic() < self._unbatched_until[job.tenant]:
            job.defer()
            return
        try:
            run_within(BATCH_BUDGET, lambda: self._prepare(job, is_batched=True))
        except RequestStoppedError:
            now_seconds = time.monotonic()
            others = {tenant: until for tenant, until in self._unbatched_until.items() if until > now_seconds}
            self._unbatched_until = others | {job.tenant: now_seconds + UNBATCHED_SECONDS}
            job.defer()

    def _oldest_job(self) -> _Job | None:
        try:
            return self._jobs[0]
        except IndexError:
            return None

    def _submit(self, jobs: Sequence[_Job]) -> None:
        """Submit the prepared writes. Wake the request threads of the pushes that have nothing to write."""
        writes: list[Write] = []
        sent: list[_Job] = []
        for job in jobs:
            # Once ``open`` is 0, the push's own request thread may resume processing the push.
            own = [] if job.new_items else job.writes
            job.is_sent = not (job.new_items or job.is_deferred)
            job.wait.open = len(own)
            if own:
                writes += own
                sent.append(job)
            else:
                job.wait.wake()
        if not writes or self._batcher.submit(writes):
            return
        if len(sent) > 1:  # some pushes may still fit if they are submitted one by one
            for job in sent:
                self._submit([job])
            return
        message = "Too much data is waiting for ingesters; no part of this profile was stored."
        for item in sent[0].items:
            if item.parts:
                item.result = _failed(item.result, Reason.INGESTER_UNAVAILABLE, message)
                item.parts = []
        sent[0].wait.open = 0
        sent[0].wait.wake()

    def _prepare(self, job: _Job, is_batched: bool) -> None:
        """Decode every profile and assign it to replica sets.

        A profile with new series is not assigned yet, because its series must first pass the series limit.
        """
        token = CURRENT_BUDGET.set(job.budget)
        try:
            self._read_all(job, is_batched)
        except Exception as error:  # the error belongs to this push, not to the request of the preparing thread
            job.reject(error)
        finally:
            CURRENT_BUDGET.reset(token)

    def _read_all(self, job: _Job, is_batched: bool) -> None:
        limits = job.known[0].limits
        remaining_bytes = limits.ingestion_body_limit_bytes
        job.read_ns = self._now_ns()
        # Each step runs for all profiles before the next step, so that its code stays in the CPU's caches. A large push
        # holds only one decompressed profile at a time.
        inflated = _inflate_all(job, is_batched)
        items = []
        for blank, data in list(inflated) if is_batched else inflated:
            items.append(_read(blank, data, job.known[blank.series], job.read_ns))
            remaining_bytes -= items[-1].result.raw_bytes
            if remaining_bytes < 0:
                job.reject(_too_many_bytes(limits))
                return
        if job.is_deferred or job.rejection is not None:
            return
        registered: list[_Item] = []
        for item in items:
            if item.prepared is not None:
                known = job.known[item.result.series]
                is_new = self._series and self._has_new_series(item, item.prepared.groups, known, self._series)
                (job.new_items if is_new else registered).append(item)
        self._place(job, registered)
        job.items = items

    @staticmethod
    def _has_new_series(
        item: _Item, groups: Sequence[FastPathGroup | PreparedGroup], known: CachedSeries, limiter: SeriesLimiter
    ) -> bool:
        """Return whether a profile has series that must be registered.

        If it has, all of the profile's series are stored in ``item``.
        """
        kinds = limiter.era(), groups[0].sample_types, groups[0].period_type, hash(tuple(item.placements))
        if known.registered == kinds and kinds[0]:
            return False
        item.series = [series_of(group.sample_types, group.period_type, group.placement) for group in groups]
        if limiter.unknown(known.tenant, item.series, known.limits):
            return True
        known.registered = kinds
        return False

    def _admit_series(self, job: _Job) -> None:
        """Register the new series of a push.

        The sample groups that are within the series limit are then assigned to replica sets.
        """
        assert self._series is not None
        items, job.new_items = job.new_items, []
        labelled = [series for item in items for series in _labelled_series(item)]
        rejections = self._series.admit(job.tenant, labelled, job.known[0].limits)
        first = 0
        for item in items:
            count = len(item.series)
            mine = {index: rejections[first + index] for index in range(count) if first + index in rejections}
            if mine:
                _leave_out(item, mine)
            first += count
        self._place(job, items)

    def _place(self, job: _Job, items: Sequence[_Item]) -> None:
        """Look up the replica sets of all groups at once, and encode the records."""
        if placements := [placement for item in items for placement in item.placements]:
            replica_sets = iter(self._placement.replica_sets(job.tenant, placements))
            for item in items:
                if item.prepared is not None:
                    _encode(job, item, item.prepared, list(islice(replica_sets, len(item.placements))))


def _inflate_all(job: _Job, is_batched: bool) -> Iterator[tuple[ItemResult, bytes | Rejection]]:
    """Yield a blank result and the content of each profile. Stops if it has to defer or reject the push."""
    limits, budget = job.known[0].limits, job.budget
    for index, known in enumerate(job.known):
        for number, raw in enumerate(job.series[index].profiles):
            data = known.labels if isinstance(known.labels, Rejection) else inflate_profile(raw, limits)
            if is_batched and budget.inflated_bytes > MAX_BATCHED_INFLATED_BYTES:
                job.defer()
                return
            if isinstance(data, Rejection) and budget.remaining_bytes(limits.max_decompression_ratio) < 0:
                job.reject(_over_budget(budget, limits))
                return
            yield ItemResult(index, number, Outcome.STORED, raw_bytes=len(raw)), data


def _encode(
    job: _Job, item: _Item, prepared: FastPathProfile | PreparedProfile, targets: Sequence[ReplicaSet | NoReplicaSet]
) -> None:
    """Encode one record for each distinct replica set of a profile's groups."""
    sets: list[ReplicaSet] = []
    for replica_set in targets:
        if isinstance(replica_set, NoReplicaSet):
            item.result = _failed(item.result, Reason.INGESTER_UNAVAILABLE, replica_set.message)
            return
        sets.append(replica_set)
    for target, groups in _by_set(prepared.groups, sets):
        write = Write(prepared.record(job.tenant, job.read_ns, groups), target, job.wait)
        job.writes.append(write)
        item.parts.append(_Part(write, groups))


def _by_set(groups: Sequence[Any], sets: list[ReplicaSet]) -> Iterable[tuple[ReplicaSet, Sequence[Any]]]:
    """Return each distinct replica set, with the sample groups that it must store."""
    if sets.count(sets[0]) == len(sets):
        return [(sets[0], groups)]
    by_set: dict[ReplicaSet, list[Any]] = {}
    for group, target in zip(groups, sets, strict=True):
        by_set.setdefault(target, []).append(group)
    return by_set.items()


def _read(blank: ItemResult, data: bytes | Rejection, known: CachedSeries, now_ns: int) -> _Item:
    """Decode one decompressed profile, by the fast path if possible."""
    labels, limits = known.labels, known.limits
    if isinstance(labels, Rejection):
        return _Item(_rejected(blank, labels))
    if isinstance(data, Rejection):
        return _Item(_rejected(blank, about_series(data, labels)))
    direct = known.reader and known.reader.read(data, now_ns)
    prepared = direct or prepare_message(data, known.tenant, labels, limits, now_ns, as_label_sets=True)
    if isinstance(prepared, Rejection):
        return _Item(_rejected(blank, about_series(prepared, labels)))
    return _placeable(blank, prepared)


def _placeable(blank: ItemResult, prepared: FastPathProfile | PreparedProfile) -> _Item:
    """Build the item for a prepared profile.

    The item's initial result assumes that all of the profile's groups will be stored.
    """
    groups = prepared.groups
    result = ItemResult(
        blank.series,
        blank.profile,
        Outcome.STORED,
        None,
        f"The text {prepared.damaged_text[:100]!r} is not UTF-8." if prepared.damaged_text else "",
        *_stored_totals(groups, prepared.label_sets),
        prepared.raw_bytes,
        prepared.time_ns,
        prepared.language,
        prepared.dropped,
        prepared.suspects,
    )
    if prepared.rejected_groups:
        result = _rejected(result, prepared.rejected_groups[0])
    elif not groups:
        dropped = Reason.DROPPED_BY_RELABEL_RULES
        reason = dropped if dropped.value in prepared.dropped else Reason.EMPTY_PROFILE
        result = result._replace(outcome=Outcome.EMPTY, reason=reason)
    return _Item(result, prepared, list(map(_PLACEMENT, groups))) if groups else _Item(result)


def _stored_totals(
    groups: Sequence[FastPathGroup | PreparedGroup], label_sets: bytes
) -> tuple[Collection[str], int, int]:
    """Return the profile ids of the groups, their number of samples, and the number of series that queries see."""
    if not groups:
        return (), 0, 0
    ids = GroupIds(groups[0].profile_id, label_sets) if label_sets else tuple(map(id_text, map(_ID, groups)))
    return ids, sum(map(_SAMPLES, groups)), len(ids) * len(groups[0].sample_types)


def _labelled_series(item: _Item) -> list[GroupSeries]:
    """Return the series of each group of a profile, with the labels that their registration needs."""
    groups: Sequence[FastPathGroup | PreparedGroup] = item.prepared.groups if item.prepared else ()
    return [
        GroupSeries(series.key, series.members, group.labels) for series, group in zip(item.series, groups, strict=True)
    ]


def _leave_out(item: _Item, rejections: Mapping[int, Rejection]) -> None:
    """Remove the rejected groups from a profile. The remaining groups are still stored."""
    prepared: Any = item.prepared  # from the fast path or the slow path, each of which has its own group type
    rejected = [about_series(why, prepared.groups[index].labels) for index, why in rejections.items()]
    groups = tuple([group for index, group in enumerate(prepared.groups) if index not in rejections])
    prepared = replace(prepared, groups=groups, rejected_groups=(*prepared.rejected_groups, *rejected))
    left = _placeable(item.result, prepared)
    item.result, item.prepared, item.placements = left.result, left.prepared, left.placements


def _over_budget(budget: RequestBudget, limits: Limits) -> Rejection:
    if budget.inflated_bytes > limits.ingestion_body_limit_bytes:
        return _too_many_bytes(limits)
    return budget.size_rejection(limits.max_decompression_ratio)


def _too_many_bytes(limits: Limits) -> Rejection:
    message = (
        f"The total decompressed size of the request's profiles exceeds {limits.ingestion_body_limit_bytes} bytes "
        "(ingestion_body_limit_bytes); nothing was stored."
    )
    return Rejection(Reason.BODY_SIZE_LIMIT_EXCEEDED, message)


def _settle(item: _Item) -> ItemResult:
    """Return the final result for a profile, which is the worst outcome among its writes.

    A failure takes priority over a rejection, so that the client retries. The retry can store the writes that failed,
    and the rejected writes are merely rejected again.
    """
    parts = item.parts
    if not parts or item.prepared is None:
        return item.result
    rejections: AckCode | None = None
    stored: list[FastPathGroup | PreparedGroup] = []
    for part in parts:
        match part.write.verdict:
            case QuorumOutcome.OK:
                stored += part.groups
            case QuorumOutcome.FAILED_CLIENT:
                rejections = rejections or part.write.client_code
            case QuorumOutcome.FAILED_SERVER:
                return _failed(item.result, Reason.INGESTER_UNAVAILABLE, _what_failed(part.write.server_code))
            case QuorumOutcome.PENDING:
                message = "A quorum of ingesters did not confirm the profile in time."
                return _failed(item.result, Reason.DEADLINE, message)
    result = item.result
    if result.outcome is Outcome.STORED and rejections is None:
        return result
    if rejections is not None and result.outcome is Outcome.STORED:
        result = _rejected(result, Rejection(REASON_OF_CODE[rejections], _MESSAGE_OF_CODE[rejections]))
    ids, samples, series = _stored_totals(stored, item.prepared.label_sets)
    return result._replace(profile_ids=ids, samples=samples, series_count=series)


def _unsent(series: Sequence[RawSeries]) -> tuple[ItemResult, ...]:
    """Return the results of a push that was not prepared before its deadline."""
    message = "The server was too busy to read the profile in time."
    return tuple(
        [
            ItemResult(index, number, Outcome.FAILED, Reason.DEADLINE, message, raw_bytes=len(raw))
            for index, raw_series in enumerate(series)
            for number, raw in enumerate(raw_series.profiles)
        ]
    )


def _what_failed(code: AckCode | None) -> str:
    cause = code.name.lower().replace("_", " ") if code is not None else "unknown"
    return f"A quorum of ingesters could not store the profile: {cause}."


def _rejected(result: ItemResult, rejection: Rejection) -> ItemResult:
    return _without_ids(result._replace(outcome=Outcome.REJECTED, reason=rejection.reason, message=rejection.message))


def _failed(result: ItemResult, reason: Reason, message: str) -> ItemResult:
    return _without_ids(result._replace(outcome=Outcome.FAILED, reason=reason, message=message))


def _without_ids(result: ItemResult) -> ItemResult:
    """Return the result for a profile when none of its data was stored."""
    return result._replace(profile_ids=(), samples=0, series_count=0) if result.profile_ids else result


#: Size limit of the cached series across all tenants. The cache is cleared when it exceeds the limit. A profiled Python
#: process needs about ten entries.
MAX_CACHED_BYTES = 80 << 20
#: An entry takes this much, plus this much for each label, plus a few copies of the labels' text.
_ENTRY_BYTES, _LABEL_BYTES, _LABEL_COPIES = 3_000, 100, 3


@dataclass(slots=True)
class CachedSeries:
    """Cached data that depends only on tenant, labels and limits."""

    tenant: str
    limits: Limits
    labels: Labels | Rejection  #: before relabelling
    label_bytes: int  #: as they were sent
    reader: FastPathDecoder | None = None  #: None if relabelling rules may drop sample types
    #: Generation, types and placement hash of the last profile whose series were all registered.
    registered: tuple[object, ...] = ()


class SeriesCache:
    """The series cache of all tenants in one process. Thread-safe: racing threads compute the same entry."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, Labels], CachedSeries] = {}
        self._held_bytes = 0

    def series(self, tenant: str, sent: Labels, limits: Limits) -> CachedSeries:
        """Return the cache entry for the labels as they were sent, creating it if necessary."""
        key = tenant, sent
        known = self._known.get(key)
        if known is None or known.limits is not limits:
            known = _new_entry(tenant, sent, limits)
            size_bytes = _ENTRY_BYTES + _LABEL_BYTES * len(sent) + _LABEL_COPIES * known.label_bytes
            if size_bytes <= MAX_CACHED_BYTES and not isinstance(known.labels, Rejection):
                if self._held_bytes + size_bytes > MAX_CACHED_BYTES:
                    self._known, self._held_bytes = {}, 0
                self._known[key] = known
                self._held_bytes += size_bytes
        return known


def _new_entry(tenant: str, sent: Labels, limits: Limits) -> CachedSeries:
    labels = prepare_series_labels(sent, limits)
    label_bytes = byte_length("".join([text for pair in sent for text in pair]))
    if isinstance(labels, Rejection) or limits.sample_type_relabeling_rules:
        return CachedSeries(tenant, limits, labels, label_bytes)
    return CachedSeries(tenant, limits, labels, label_bytes, FastPathDecoder(tenant, labels, limits))
