"""One round of retention over all tenants: marks what is too old, takes marks back, deletes what has waited.

Safe to kill at any point and to repeat: a state is written before what it announces is done, and a move is made only if
the block is still as the plan saw it, so that two rounds at once do each other no harm. When in doubt a block is kept.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.profiles.tenant_limits.limit_rules import retention_contradiction
from ingest.retention.plan import (
    BlockState,
    CatalogueBlock,
    RetentionAction,
    RetentionStep,
    StateDelays,
    plan_retention,
    step,
)
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.fs import escape_component

log = structlog.get_logger(__name__)

#: Blocks of one tenant and kind that a round looks at; the next one goes on.
MAX_BLOCKS = 1000
#: By how much two clocks may differ before neither is believed.
MAX_CLOCK_DIFFERENCE_NS = 300 * 10**9


class ClockSkewError(Exception):
    """The clock of this process and that of the database are too far apart to judge an age by."""


class CatalogueMismatchError(Exception):
    """A block is another than its row in the catalogue says, in a sentence. It stays as it is."""


class RetentionCatalogue(Protocol):
    """The catalogue of blocks and tenants' settings, read now, not from a memory. Everything may raise
    RetentionDatabaseError.
    """

    def now_ns(self) -> int:
        """Return the time of the clock that writes ``since``."""

    def due(
        self,
        periods_of: Callable[[Limits], Periods | str],
        now_ns: int,
        waited_since_ns: Mapping[BlockState, int],
    ) -> Sequence[str]:
        """Return the tenants for whom a step may be due, in a fixed order, and all with blocks whose setting cannot be
        followed: ``periods_of`` returns a sentence for it. The cost must not grow with tenants that keep everything.
        """

    def limits(self, tenant: str) -> Limits:
        """Return the limits of a tenant as they are in force now."""

    def candidates(
        self, tenant: str, periods: Periods, now_ns: int, waited_since_ns: Mapping[BlockState, int], most: int
    ) -> Sequence[CatalogueBlock]:
        """Return the blocks for which a step may be due: so many of each kind at most, those due longest first.

        ``waited_since_ns``: what is in a state since then or longer has waited.
        """

    def move(self, blocks: Sequence[CatalogueBlock], to: BlockState, since_ns: int) -> int:
        """Write the state of those blocks that are still in the state they were read in; return how many that were."""

    def forget(self, block: CatalogueBlock) -> bool:
        """Remove the row of a block that is still as it was read; return whether it was."""

    def tell(self, tenant: str, deleted: Sequence[CatalogueBlock]) -> None:
        """Write into the audit log what was deleted."""


class RetentionDatabaseError(Exception):
    """The database cannot be used now."""


@dataclass(slots=True)
class RetentionResult:
    """Result of one round."""

    marked: int = 0
    unmarked: int = 0
    deleted: int = 0
    deleted_bytes: int = 0
    replaced: int = 0  #: blocks deleted whose profiles are in others
    failed: int = 0  #: blocks, and tenants whose setting cannot be followed, that were left as they are
    is_cut_short: bool = False  #: its time was over before all who were due had their turn
    problems: list[str] = field(default_factory=list)  #: a sentence for each failure, with its tenant


class Retention:
    """Runs rounds."""

    def __init__(
        self,
        records: RetentionCatalogue,
        bucket: Bucket,
        held_ns: int,
        delay_ns: int,
        wall_ns: Callable[[], int],
        grace_ns: int,
        folder_of: Callable[[str], str] = escape_component,
    ) -> None:
        """``held_ns``: how long a profile may be on ingesters; for the others see :class:`StateDelays`.

        ``folder_of``: where in the bucket a tenant has what is deleted.
        """
        self._folder_of_tenant = folder_of
        self._records = records
        self._bucket = bucket
        self._held_ns = held_ns
        self._waits = StateDelays(delay_ns, grace_ns, held_ns)
        self._wall_ns = wall_ns

    def round(self, budget_ns: int) -> RetentionResult:
        """Give each tenant for whom something is due its turn until the time is over.

        Raises RetentionDatabaseError and ClockSkewError: then the rest stays.
        """
        began_ns = self._wall_ns()
        now_ns = self._records.now_ns()
        if abs(began_ns - now_ns) > MAX_CLOCK_DIFFERENCE_NS:
            raise ClockSkewError(
                f"The clock of the database and that of this worker are {abs(began_ns - now_ns) / 1e9:.0f} s apart."
            )
        done = RetentionResult()
        tenants = self._records.due(self._followed, now_ns, self._waited_since_ns(now_ns))
        # Who is first changes from round to round, so that nobody's turn is always the one that is left out.
        first = began_ns // max(1, budget_ns) % max(1, len(tenants))
        for tenant in (*tenants[first:], *tenants[:first]):
            self._turn(tenant, done, lambda: self._wall_ns() - began_ns >= budget_ns)
            if done.is_cut_short:
                break
        return done

    def _turn(self, tenant: str, done: RetentionResult, is_over: Callable[[], bool]) -> None:
        """Do the steps that are due for one tenant. Problems of its blocks are noted and end nobody else's turn."""
        now_ns = self._records.now_ns()
        periods = self._periods(tenant)
        if isinstance(periods, str):
            _fail(done, tenant, periods)
            periods = Periods(0)
        blocks = self._records.candidates(tenant, periods, now_ns, self._waited_since_ns(now_ns), MAX_BLOCKS)
        steps = plan_retention(blocks, periods, now_ns, self._waits)
        done.unmarked += self._move(steps, RetentionAction.UNMARK, now_ns)
        done.marked += self._move(steps, RetentionAction.MARK, now_ns)
        deleted: list[CatalogueBlock] = []
        try:
            for one in steps:
                if one.action in (RetentionAction.DELETE, RetentionAction.FORGET):
                    if is_over():
                        done.is_cut_short = True
                        break
                    if not self._take_away(one, periods, now_ns, deleted, done):
                        break
        finally:
            if deleted:
                done.deleted += len(deleted)
                done.deleted_bytes += sum(block.size_bytes for block in deleted)
                self._records.tell(tenant, deleted)

    def _periods(self, tenant: str) -> Periods | str:
        """Return the periods in force, or why they may not be followed."""
        return self._followed(self._records.limits(tenant))

    def _followed(self, limits: Limits) -> Periods | str:
        return retention_contradiction(limits, self._held_ns) or periods_of(limits)

    def _waited_since_ns(self, now_ns: int) -> dict[BlockState, int]:
        return {state: now_ns - self._waits.of(state) for state in BlockState}

    def _move(self, steps: Sequence[RetentionStep], action: RetentionAction, now_ns: int) -> int:
        blocks = [one.block for one in steps if one.action is action]
        return self._moved(blocks, action, now_ns) if blocks else 0

    def _moved(self, blocks: Sequence[CatalogueBlock], action: RetentionAction, now_ns: int) -> int:
        to = step(blocks[0].state, action)
        assert to is not None, "a row is removed by forget alone"
        return self._records.move(blocks, to, now_ns)

    def _take_away(
        self, one: RetentionStep, periods: Periods, now_ns: int, deleted: list[CatalogueBlock], done: RetentionResult
    ) -> bool:
        """Delete or forget one block; returns whether the tenant's turn may go on."""
        block = one.block
        try:
            if one.action is RetentionAction.FORGET:
                self._forget(block)
                return True
            if block.state is BlockState.MARKED:
                if self._periods(block.tenant) != periods:
                    return False  # changed while this turn went on: the next round plans anew
                self._check(block, now_ns - periods.of(block.level, block.retention_rule))
            began_ns = self._records.now_ns()
            if not self._moved([block], RetentionAction.DELETE, began_ns):
                return True  # another round has moved it
            doomed = replace(block, state=BlockState.DELETING, since_ns=began_ns)
            self._delete_objects(doomed)
            if self._moved([doomed], RetentionAction.FINISH, self._records.now_ns()):
                if block.is_superseded:
                    done.replaced += 1
                else:
                    deleted.append(block)
        except CatalogueMismatchError as error:
            _fail(done, block.tenant, str(error))
        except StorageError as error:
            _fail(done, block.tenant, f"Block {block.ulid}: {error}.")
            return False  # a bucket in trouble is left alone until the next round
        return True

    def _check(self, block: CatalogueBlock, cutoff: int) -> None:
        """Make sure, by what lies in the bucket, that this is a block of its tenant and as old as its row says.

        Raises CatalogueMismatchError. Without a meta it is no block any more, and what is left of it may go.
        """
        try:
            meta = BlockMeta.from_json(self._bucket.get(self._folder_of(block) + META_FILE), block.ulid)
        except ObjectNotFoundError:
            return
        except BlockDamagedError as error:
            raise CatalogueMismatchError(
                f"Block {block.ulid} was skipped because its meta.json cannot be read: {error}."
            ) from error
        written = (meta.tenant, meta.level, meta.retention_rule)
        if written != (block.tenant, block.level, block.retention_rule) or meta.max_time_ns >= cutoff:
            raise CatalogueMismatchError(
                f"Block {block.ulid} was skipped because its meta.json and the catalogue differ in tenant, "
                "time or rule: run catalogue rebuild."
            )

    def _delete_objects(self, block: CatalogueBlock) -> bool:
        """Delete what lies in the folder of a block, the meta first: without it no reader takes the rest for a block.

        Returns whether anything was there.
        """
        folder = self._folder_of(block)
        keys = sorted(self._bucket.list(folder), key=lambda key: key != folder + META_FILE)
        for key in keys:
            self._bucket.delete(key)
        return bool(keys)

    def _forget(self, block: CatalogueBlock) -> None:
        """Let go of the row if nothing has come back; what has is deleted, and waited for once more."""
        if self._delete_objects(block):
            self._moved([block], RetentionAction.FINISH, self._records.now_ns())
        else:
            self._records.forget(block)

    def _folder_of(self, block: CatalogueBlock) -> str:
        """Return the beginning of a block's keys. Raises CatalogueMismatchError for one outside of its
        tenant's folder.
        """
        if block.prefix != self._folder_of_tenant(block.tenant):
            raise CatalogueMismatchError(
                f"Block {block.ulid} was skipped because its catalogue row names the folder "
                f"{block.prefix!r}, which belongs to another tenant."
            )
        return block_key(block.prefix, block.ulid, META_FILE).removesuffix(META_FILE)


def _fail(done: RetentionResult, tenant: str, sentence: str) -> None:
    done.failed += 1
    done.problems.append(f"{tenant}: {sentence}")
    log.error("retention_left_something", tenant=tenant, problem=sentence)
