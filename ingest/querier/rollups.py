"""Serves long-range flame graphs and costs from roll-ups, even after retention has deleted the underlying blocks.

A query uses a block's roll-up only if the roll-up covers exactly as many rows as the query needs from that block. Equal
counts mean that none of the rows is deleted, duplicated elsewhere or out of range. If the counts differ, the block
itself is read.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Final, Protocol

import numpy as np
import structlog
from pyarrow import ArrowException

from ingest.profiles.cost_filter import CostFilter
from ingest.profiles.coverage import Coverage
from ingest.profiles.labels.labels import LABEL_PRIVATE_SERVICE_NAME, LABEL_PROFILE_TYPE, LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher, matchers_from_json, select_labels
from ingest.profiles.record.record import decode_stack_profile, encode_stack_profile
from ingest.profiles.stacks.columns import Labels, StackProfile, empty_stack_profile
from ingest.profiles.stacks.symbols import merge_profiles
from ingest.profiles.stacks.weighted_sum import merge_weighted
from ingest.querier.plan import PartDigest, PartRead
from ingest.querier.ports import BUCKET
from ingest.querier.rollup_accuracy import HourKey, RollupExtent, is_approximate
from ingest.querier.rollup_calls import BlockTotalsResult, block_totals
from ingest.querier.rollup_costs import CostsFile, weekly_costs
from ingest.querier.shared_reads import read_once
from ingest.querier.time_weights import ProcessLayout
from ingest.querier.types import MissingSource, SourceReport, UnavailableError
from ingest.query_executor.messages import ReadReply, ReadRequest, decode_reply, encode_reply
from ingest.query_executor.slices import join_replies
from ingest.storage.block.meta import COMPACTED
from ingest.storage.block.result_cache import BlockResultCache
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.object_file import open_object
from ingest.storage.parts.deletions import Deletion
from ingest.storage.rollups.flamegraph_reader import FlameGraphFile, RollupCell
from ingest.storage.rollups.schema import CALLS_1H, GAUGE_VERSION
from phlareweb.common.profiles.call_types import CPU_SURPLUS, CPU_TIME
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_HOUR

log = structlog.get_logger(__name__)

#: Name of the roll-ups in a source report.
ROLLUPS: Final = "rollups"
#: Ranges up to this length are read from raw profiles as long as the profiles exist, so that even the smallest frames
#: appear.
SHORT_NS: Final = 3 * NS_PER_DAY
_SERVICE_LABELS: Final = (LABEL_PRIVATE_SERVICE_NAME, LABEL_SERVICE_NAME)
#: Number of files read concurrently. Round trips to the bucket dominate the latency.
_AT_ONCE: Final = 8
#: Per-process cache of roll-up results, enough for about 450 trees. Pages repeatedly query the same month.
_CACHE_BYTES: Final = 16 << 20
#: Bounds the memory of a query over years.
_MAX_UNMERGED_TREES: Final = 32
_EVER: Final = -(2**63), 2**63 - 1


@dataclass(frozen=True, slots=True)
class StoredFlameGraphs:
    """The flame graph roll-up of one compacted block."""

    block: str  #: its ULID
    key: str  #: object key in the bucket
    size_bytes: int
    has_block: bool  #: whether queries see the block
    costs_key: str  #: key of the block's cost file, which a roll-up may lack
    times_ns: tuple[int, int]  #: timestamps of the oldest and the newest profile
    deletions: tuple[Deletion, ...] = ()  #: if the block is deleted: deletions that the file may not reflect

    @property
    def calls_key(self) -> str:
        """The key of the block's file with totals by route, which a roll-up may lack."""
        return f"{self.key.rpartition('/')[0]}/{CALLS_1H}"


class FlameGraphCatalogue(Protocol):
    """Lists the stored flame graph roll-ups. Raises UnavailableError."""

    def flamegraphs(self, tenant: str, start_ns: int, end_ns: int) -> Sequence[StoredFlameGraphs]:
        """Return the roll-ups that have profiles in ``start_ns <= time < end_ns``.

        Roll-ups of superseded blocks are omitted.
        """


@dataclass(slots=True)
class RollupResult:
    """The part of a query result that comes from roll-ups."""

    blocks: set[str] = field(default_factory=set)  #: blocks whose rows no longer need to be read
    rows: int = 0
    sampled: list[ReadReply] = field(default_factory=list)  #: see ``ReadReply.sampled``
    has_hours: bool = False  #: includes deleted blocks, so the ends of the range are rounded out to whole hours
    missing: list[MissingSource] = field(default_factory=list)
    replies: tuple[ReadReply, ...] = ()
    is_approximate: bool = False

    def report(self, others: SourceReport) -> SourceReport:
        """Return a copy of a source report that also lists the roll-ups that were read.

        ``others`` is the original report.
        """
        if not (self.replies or self.missing or self.is_approximate):
            return others
        queried, missing = (*others.asked, ROLLUPS), (*others.missing, *self.missing)
        resolution_ms = NS_PER_HOUR // 10**6 if self.has_hours else 0
        return replace(
            others, asked=queried, missing=missing, resolution_ms=resolution_ms, approximate=self.is_approximate
        )


@dataclass(frozen=True, slots=True)
class _RollupQuery:
    """The query parameters that are the same for every roll-up file."""

    request: ReadRequest
    matchers: Sequence[Matcher]
    interval_ns: int  #: usual interval between the profiles of a gauge, 0 if unknown


@dataclass(frozen=True, slots=True)
class _Sums:
    """The sums that were read from one roll-up file. ``weight`` and ``coverage`` apply only to gauges."""

    rows: int
    tree: StackProfile
    weight: float = 0.0
    coverage: bytes = b""
    sampled: Sequence[ReadReply] = ()  #: see ``ReadReply.sampled``


class RollupQuerier:
    """Serves as much of a query as possible from roll-ups. Thread-safe."""

    def __init__(self, catalogue: FlameGraphCatalogue, bucket: Bucket, labels: Collection[str]) -> None:
        """Create the querier. ``labels`` names the labels that roll-ups store in addition to the service name."""
        self._catalogue = catalogue
        self._bucket = bucket
        self._labels = {*_SERVICE_LABELS, LABEL_PROFILE_TYPE, *labels}
        self._cache = BlockResultCache(_CACHE_BYTES)

    def has_labels_of(self, request: ReadRequest) -> bool:
        return self._labels.issuperset(matcher.name for matcher in matchers_from_json(request.matchers))

    def answer(
        self,
        request: ReadRequest,
        rows: Mapping[str, int],
        blocks: Collection[str],
        layout: ProcessLayout | None,
        digests: Sequence[PartDigest],
    ) -> RollupResult:
        """Serve a request for a merged profile from the roll-ups. Raises UnavailableError.

        The roll-up of a deleted block is always used. The roll-up of a block in ``blocks`` is used only if it covers as
        many rows as the query would read from that block; ``rows`` gives this number for each block. ``layout`` shows
        which parts have each process's profiles, and is needed for gauges. ``digests`` describe all parts that
        contribute to the query.
        """
        found = RollupResult()
        matchers = matchers_from_json(request.matchers)
        if request.costs is not None:
            return self._costs(request, request.costs, rows, blocks, digests)
        if not self.has_labels_of(request):
            return found
        if layout is not None:
            self_contained = layout.self_contained(request.start_ns, request.end_ns)
            rows = {block: count for block, count in rows.items() if block in self_contained}
        is_long = request.end_ns - request.start_ns > SHORT_NS
        stored = self._catalogue.flamegraphs(request.tenant, request.start_ns, request.end_ns)
        wanted = [
            rollup
            for rollup in stored
            if (is_long and rollup.block in rows) or not (rollup.has_block or rollup.block in blocks)
        ]
        found.is_approximate = self._is_approximate(request, stored, blocks, digests)
        if wanted:
            covered: list[Coverage] = []
            interval_ns = 0 if layout is None else layout.usual_interval_ns
            trees = self._trees(wanted, _RollupQuery(request, matchers, interval_ns), rows, found, covered)
            merged, weight = _merged(chain(trees, ((empty_stack_profile(), 1.0),)), request.weighting is not None)
            if found.rows:
                there = Coverage.union(covered).to_bytes()
                profile = encode_stack_profile(merged)
                reply = ReadReply(found.rows, profile=profile, weight=weight, coverage=there, sampled=found.sampled)
                found.replies = (reply,)
        return found

    def totals(self, request: ReadRequest, blocks: Collection[str]) -> dict[str, BlockTotalsResult]:
        """Run a request for totals on the roll-ups of ``blocks``. Blocks without a usable roll-up are omitted."""
        if not blocks:
            return {}

        def read(rollup: StoredFlameGraphs) -> BlockTotalsResult | None:
            return block_totals(self._bucket, self._cache, rollup.calls_key, rollup.times_ns, request)

        # A block that an older list lacks is read itself, so the queries of a page can share the list.
        days = request.tenant, *_whole_days(request.start_ns, request.end_ns)
        stored = read_once((self, days), lambda: self._catalogue.flamegraphs(*days))
        wanted = [rollup for rollup in stored if rollup.block in blocks]
        # Threads hide network latency, but contend for the GIL.
        with ThreadPoolExecutor(1 if isinstance(self._bucket, LocalBucket) else _AT_ONCE, "rollups") as pool:
            return {rollup.block: found for rollup, found in zip(wanted, pool.map(read, wanted), strict=True) if found}

    def _costs(
        self,
        request: ReadRequest,
        choice: CostFilter,
        rows: Mapping[str, int],
        blocks: Collection[str],
        digests: Sequence[PartDigest],
    ) -> RollupResult:
        """Run a cost request. Unlike flame graph roll-ups, cost files are not truncated, so they serve short ranges
        too.
        """
        found = RollupResult()
        matchers = matchers_from_json(request.matchers)
        if not {*_SERVICE_LABELS, LABEL_PROFILE_TYPE}.issuperset(matcher.name for matcher in matchers):
            return found
        stored = self._catalogue.flamegraphs(request.tenant, request.start_ns, request.end_ns)
        found.is_approximate = self._is_approximate(request, stored, blocks, digests)
        files, left_out = [], {}
        for rollup in stored:
            if rollup.block not in rows and (rollup.has_block or rollup.block in blocks):
                continue
            if not request.start_ns <= rollup.times_ns[0] <= rollup.times_ns[1] < request.end_ns:
                left_out[rollup.block] = "has only one total for a period that extends beyond the query range"
            elif rollup.block not in rows and rollup.deletions:
                left_out[rollup.block] = "includes costs of profiles that have since been deleted"
            else:
                files.append(CostsFile(rollup.block, rollup.costs_key, rollup.times_ns[0], rows.get(rollup.block)))
        for week in weekly_costs(self._bucket, self._cache, files, matchers, choice):
            found.blocks.update(week.blocks)
            left_out |= week.left_out
            if week.costs is not None:
                found.replies += (ReadReply(week.costs.rows, costs=[week.costs]),)
        found.missing = [
            MissingSource(f"{ROLLUPS}/{block}", why) for block, why in left_out.items() if block not in rows
        ]
        return found

    def _is_approximate(
        self,
        request: ReadRequest,
        stored: Sequence[StoredFlameGraphs],
        blocks: Collection[str],
        digests: Sequence[PartDigest],
    ) -> bool:
        """See :mod:`ingest.querier.rollup_accuracy`."""
        expired = {rollup.block for rollup in stored if not (rollup.has_block or rollup.block in blocks)}
        if not expired:
            return False
        extents = [
            RollupExtent(rollup.block, *rollup.times_ns, rollup.block in expired, rollup.deletions) for rollup in stored
        ]
        uploads = [
            (int(digest.min_time_ns.min()), int(digest.max_time_ns.max()))
            for digest in digests
            if digest.owner != COMPACTED and len(digest.fingerprint)
        ]
        by_block = {rollup.block: rollup for rollup in stored}
        return is_approximate(extents, uploads, lambda block: self._matching_hours(by_block[block], request))

    def _matching_hours(self, rollup: StoredFlameGraphs, request: ReadRequest) -> list[HourKey]:
        """Return the hourly sums in a roll-up file that match the request. The result is empty if the file cannot be
        read.
        """
        matchers = matchers_from_json(request.matchers)
        profile_type = _profile_types(request, matchers)[0]
        try:
            file = FlameGraphFile(open_object(self._bucket, rollup.key, rollup.size_bytes))
            hours = [(_labels_of(cell), cell.start_ns) for cell in file.cells(NS_PER_HOUR, profile_type, None)]
        except ArrowException, OSError, ValueError, StorageError:  # reported when the sums are read
            return []
        return [
            (labels, start_ns)
            for labels, start_ns in hours
            if request.start_ns - NS_PER_HOUR < start_ns < request.end_ns and select_labels(matchers, labels)
        ]

    def _trees(
        self,
        wanted: Sequence[StoredFlameGraphs],
        query: _RollupQuery,
        rows: Mapping[str, int],
        found: RollupResult,
        covered: list[Coverage],
    ) -> Iterator[tuple[StackProfile, float]]:
        """Yield the call tree and the time weight of each usable roll-up file. The weight applies only to gauges.

        As a side effect, each file that is used is recorded in ``found``. The time ranges that its profiles cover are
        appended to ``covered``.
        """
        request = query.request

        def read(rollup: StoredFlameGraphs) -> _Sums | str:
            if rollup.block not in rows:
                return self._read(rollup, query, (request.start_ns, request.end_ns), None)
            name = f"{rollup.key} {rows[rollup.block]} {request.weighting is None} {request.matchers}".encode()
            cached = self._cache.get(name)
            if cached is not None:
                reply = decode_reply(cached)
                return _Sums(
                    reply.rows, decode_stack_profile(reply.profile), reply.weight, reply.coverage, reply.sampled
                )
            sums = self._read(rollup, query, _EVER, rows[rollup.block])
            if not isinstance(sums, str):
                tree = encode_stack_profile(sums.tree)
                reply = ReadReply(
                    sums.rows, profile=tree, weight=sums.weight, coverage=sums.coverage, sampled=list(sums.sampled)
                )
                self._cache.put(name, encode_reply(reply))
            return sums

        with ThreadPoolExecutor(_AT_ONCE, "rollups") as pool:
            for rollup, sums in zip(wanted, pool.map(read, wanted), strict=True):
                if not isinstance(sums, str):
                    found.rows += sums.rows
                    found.sampled += sums.sampled
                    if len(found.sampled) > _MAX_UNMERGED_TREES:
                        found.sampled = [join_replies(found.sampled)]
                    found.blocks.add(rollup.block)
                    found.has_hours |= rollup.block not in rows and sums.rows > 0
                    covered.append(Coverage.from_bytes(sums.coverage))
                    yield sums.tree, sums.weight
                elif rollup.block not in rows:
                    found.missing.append(MissingSource(f"{ROLLUPS}/{rollup.block}", sums))

    def _read(
        self, rollup: StoredFlameGraphs, query: _RollupQuery, span: tuple[int, int], rows: int | None
    ) -> _Sums | str:
        """Return the number of matching rows in a file and their call tree. If the file cannot be used, return the
        reason.
        """
        try:
            file = FlameGraphFile(open_object(self._bucket, rollup.key, rollup.size_bytes))
            cells = _choose_cells(file, query, span, rollup.deletions)
            count = sum(cell.profiles for cell in cells)
            if rows is not None and count != rows:
                return f"covers {count} rows, but the query needs {rows}"
            if query.request.weighting is None:
                return _added_cells(file, cells, query.request.estimates)
            if rows is not None and file.gauge_version < GAUGE_VERSION:
                return "has only estimated gauge weights"
            known = [_with_times(cell, query.interval_ns) for cell in cells]
            there = Coverage.union(cell.present for cell in known if cell.present is not None)
            return _Sums(count, *merge_weighted(file.gauge_trees(known)), there.to_bytes())
        except (ObjectNotFoundError, ArrowException, OSError, ValueError) as error:
            log.warning("rollup_left_out", key=rollup.key, problem=str(error))
            return str(error)
        except StorageError as error:
            if rows is None:
                raise UnavailableError(f"The bucket cannot be read: {error}") from error
            return str(error)


def rows_of_blocks(digests: Sequence[PartDigest], reads: Sequence[PartRead]) -> dict[str, int]:
    """Return the number of profiles to read from each bucket block.

    A block is omitted if the query selects individual rows from it rather than whole series.
    """
    whole = {read.part_id: read.whole for read in reads if read.source == BUCKET and not len(read.row_fingerprint)}
    return {
        digest.part_id: int(digest.profile_counts[np.isin(digest.fingerprint, whole[digest.part_id])].sum())
        for digest in digests
        if digest.source == BUCKET and digest.part_id in whole
    }


def _whole_days(start_ns: int, end_ns: int) -> tuple[int, int]:
    return max(start_ns - start_ns % NS_PER_DAY, _EVER[0]), min(end_ns + -end_ns % NS_PER_DAY, _EVER[1])


def _profile_types(request: ReadRequest, matchers: Sequence[Matcher]) -> list[str | None]:
    """Return the types whose cells a request needs, its main type first. None stands for all."""
    if request.estimates:
        return [CPU_TIME.id, CPU_SURPLUS.id]
    return [
        next((matcher.value for matcher in matchers if (matcher.name, matcher.op) == (LABEL_PROFILE_TYPE, "=")), None)
    ]


def _added_cells(file: FlameGraphFile, cells: Sequence[RollupCell], estimates: bool) -> _Sums:
    """Add up cells that are no gauges. With ``estimates``, those that have a surplus are the Python profiler's."""
    surplus = [cell for cell in cells if estimates and cell.profile_type == CPU_SURPLUS.id]
    senders = {(cell.service, cell.labels) for cell in surplus}
    others = [cell for cell in cells if (cell.service, cell.labels) not in senders]
    count = sum(cell.profiles for cell in cells) - sum(cell.profiles for cell in surplus)
    sums = _Sums(count, merge_profiles(file.trees(others)))
    if not senders:
        return sums
    trees = file.trees([cell for cell in cells if (cell.service, cell.labels) in senders])
    tree = merge_profiles(chain(trees, [empty_stack_profile()]))  # also merges the siblings that have one name
    return replace(sums, sampled=[ReadReply(profile=encode_stack_profile(tree))])


def _merged(trees: Iterable[tuple[StackProfile, float]], is_gauge: bool) -> tuple[StackProfile, float]:
    return merge_weighted(trees) if is_gauge else (merge_profiles(tree for tree, _ in trees), 0.0)


def _with_times(cell: RollupCell, interval_ns: int) -> RollupCell:
    """Return a gauge's roll-up cell, filling in its time weight and coverage if they are missing.

    A roll-up may lack both columns. Such a cell is treated as fully covered by profiles that are
    ``interval_ns`` apart. If ``interval_ns`` is 0, all profiles are assumed to come from a single process.
    """
    if cell.present is not None:
        return cell
    whole = Coverage.from_pairs([cell.start_ns, cell.start_ns + cell.step_ns])
    return replace(cell, stands_ns=interval_ns or cell.step_ns // max(1, cell.profiles), present=whole)


def _choose_cells(
    file: FlameGraphFile, query: _RollupQuery, span: tuple[int, int], deletions: Sequence[Deletion]
) -> list[RollupCell]:
    """Choose the roll-up cells to read for ``span``.

    A day that is fully inside ``span`` uses its daily cell. Any other day uses the hourly cells that overlap ``span``.
    """
    matchers = query.matchers
    equal = {matcher.name: matcher.value for matcher in matchers if matcher.op == "="}
    service = next((equal[name] for name in _SERVICE_LABELS if name in equal), None)

    def matching(step_ns: int) -> list[RollupCell]:
        cells = chain.from_iterable(
            file.cells(step_ns, type_id, service) for type_id in _profile_types(query.request, matchers)
        )
        return [cell for cell in cells if select_labels(matchers, _labels_of(cell))]

    start_ns, end_ns = span
    every_day = matching(NS_PER_DAY)
    if query.request.weighting is not None and any(cell.present is None for cell in every_day):
        every_day = []  # only hourly cells show when there were profiles
    days = [
        cell
        for cell in every_day
        if start_ns <= cell.start_ns and cell.start_ns + NS_PER_DAY <= end_ns and not _may_be_deleted(cell, deletions)
    ]
    if every_day and len(days) == len(every_day):
        return days
    whole = {(cell.service, cell.profile_type, cell.labels) for cell in days}
    hours = [
        cell
        for cell in matching(NS_PER_HOUR)
        if (cell.service, cell.profile_type, cell.labels) not in whole
        and cell.start_ns < end_ns
        and cell.start_ns + NS_PER_HOUR > start_ns
        and not _may_be_deleted(cell, deletions)
    ]
    return days + hours


def _labels_of(cell: RollupCell) -> Labels:
    service = ((name, cell.service) for name in _SERVICE_LABELS)
    return (*service, (LABEL_PROFILE_TYPE, cell.profile_type), *cell.labels)


def _may_be_deleted(cell: RollupCell, deletions: Sequence[Deletion]) -> bool:
    return any(
        deletion.may_affect(_labels_of(cell), cell.start_ns, cell.start_ns + cell.step_ns - 1) for deletion in deletions
    )
