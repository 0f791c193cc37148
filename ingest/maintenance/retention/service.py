"""One retention run over all tenants.

A run marks expired blocks for deletion, unmarks blocks that are no longer expired, and deletes blocks whose deletion
delay has passed. A run can be killed at any point and repeated, because a block's new state is recorded before the
corresponding action is taken. A transition applies only if the block is unchanged since planning, so concurrent runs
are safe. In case of doubt, a block is retained.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Protocol

import structlog

from ingest.maintenance.retention.clock_steps import ClockStepDetector
from ingest.maintenance.retention.plan import (
    BlockState,
    CatalogueBlock,
    RetentionAction,
    RetentionStep,
    StateDelays,
    plan_retention,
    step,
)
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import Periods, periods_of
from ingest.profiles.tenant_limits.limit_rules import retention_contradiction
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta
from ingest.storage.block.shipper import block_key
from ingest.storage.files.bucket import Bucket
from ingest.storage.files.errors import ObjectNotFoundError, StorageError
from ingest.storage.files.fs import escape_component

log = structlog.get_logger(__name__)

#: Maximum blocks per tenant and state in one run. The next run continues with the rest.
MAX_BLOCKS = 1000
#: Maximum tolerated skew between this process's clock and the database's.
MAX_CLOCK_DIFFERENCE_NS = 300 * 10**9


class ClockSkewError(Exception):
    """The clocks of this process and the database differ too much to determine the age of a block."""


class CatalogueMismatchError(Exception):
    """A block does not match its catalogue row, so it is left untouched."""


class RetentionCatalogue(Protocol):
    """Uncached access to the block catalogue and tenant settings. All methods may raise RetentionDatabaseError."""

    def now_ns(self) -> int:
        """Return the database's current time. The blocks' ``since_ns`` timestamps come from the same clock."""

    def due(
        self,
        periods_of: Callable[[Limits], Periods | str],
        now_ns: int,
        waited_since_ns: Mapping[BlockState, int],
    ) -> Sequence[str]:
        """Return the tenants that may have blocks due for a state transition. The order is stable.

        A tenant that has blocks but invalid retention settings is included too, so that the error can be reported. The
        cost of this call must not grow with the number of tenants that have unlimited retention.
        """

    def limits(self, tenant: str) -> Limits:
        """Return the tenant's current limits."""

    def candidates(
        self, tenant: str, periods: Periods, now_ns: int, waited_since_ns: Mapping[BlockState, int], most: int
    ) -> Sequence[CatalogueBlock]:
        """Return the blocks that may be due for a state transition, with the most overdue first.

        ``most`` is the maximum number of blocks for each state. A block's delay has passed if the block entered its
        state at or before ``waited_since_ns[state]``.
        """

    def move(self, blocks: Sequence[CatalogueBlock], to: BlockState, since_ns: int) -> int:
        """Set the state of the blocks, skipping any that changed after they were read. Return the number of blocks
        updated.
        """

    def forget(self, block: CatalogueBlock) -> bool:
        """Remove a block's row if it is unchanged since it was read. Return whether it was removed."""

    def audit_deletion(self, tenant: str, deleted: Sequence[CatalogueBlock]) -> None:
        """Record the deleted blocks in the audit log."""


class RetentionDatabaseError(Exception):
    """The database is unavailable."""


@dataclass(slots=True)
class RetentionResult:
    """Result of one retention run."""

    marked: int = 0
    unmarked: int = 0
    deleted: int = 0
    deleted_bytes: int = 0
    replaced: int = 0  #: superseded blocks that were deleted
    failed: int = 0  #: blocks that were skipped after an error, plus tenants with invalid settings
    is_cut_short: bool = False  #: the time budget ran out before all due tenants were processed
    problems: list[str] = field(default_factory=list)  #: one message per failure, prefixed with the tenant


class Retention:
    """Applies retention to the blocks of all tenants."""

    def __init__(
        self,
        records: RetentionCatalogue,
        bucket: Bucket,
        held_ns: int,
        delay_ns: int,
        wall_ns: Callable[[], int],
        grace_ns: int,
        folder_of: Callable[[str], str] = escape_component,
        uptime_ns: Callable[[], int] | None = None,
        derived_key: Callable[[str, str], str] | None = None,
        before_deleting: Callable[[Sequence[str]], None] = lambda _: None,
    ) -> None:
        """Create the service. ``held_ns`` is the maximum time for which an ingester may retain a profile.

        For the delays, see :class:`StateDelays`. ``folder_of`` returns the bucket folder that contains a tenant's
        blocks. ``uptime_ns`` is a clock that cannot be set; without it, steps of ``wall_ns`` go unnoticed.
        ``derived_key`` takes a tenant and the ULID of a compacted block, and returns an object to delete with it.
        ``before_deleting`` gets the folders of a tenant's blocks that the run is about to delete.
        """
        self._before_deleting = before_deleting
        self._derived_key = derived_key
        self._folder_of_tenant = folder_of
        self._records = records
        self._bucket = bucket
        self._held_ns = held_ns
        self._waits = StateDelays(delay_ns, grace_ns, held_ns)
        self._wall_ns = wall_ns
        self._since_step_ns: Callable[[int], int | None] = (
            ClockStepDetector(uptime_ns).since_step_ns if uptime_ns else lambda _: None
        )

    def round(self, budget_ns: int) -> RetentionResult:
        """Process each tenant that has state transitions due, until the time budget is used up.

        Raises RetentionDatabaseError and ClockSkewError, in which case the remaining work is left to the next run.
        """
        began_ns = self._wall_ns()
        now_ns = self._records.now_ns()
        if abs(began_ns - now_ns) > MAX_CLOCK_DIFFERENCE_NS:
            raise ClockSkewError(
                "The clock of the database and the clock of this worker are "
                f"{abs(began_ns - now_ns) / 1e9:.0f} s apart."
            )
        self._since_step_ns(now_ns)  # record the reading, even if no tenant is due
        done = RetentionResult()
        tenants = self._records.due(self._valid_periods, now_ns, self._waited_since_ns(now_ns))
        # Rotate the starting tenant between runs, so that a short budget does not always starve the same tenants.
        first = began_ns // max(1, budget_ns) % max(1, len(tenants))
        for tenant in (*tenants[first:], *tenants[:first]):
            self._process_tenant(tenant, done, lambda: self._wall_ns() - began_ns >= budget_ns)
            if done.is_cut_short:
                break
        return done

    def _process_tenant(self, tenant: str, done: RetentionResult, is_over: Callable[[], bool]) -> None:
        """Run the state transitions that are due for one tenant.

        Problems with this tenant's blocks are recorded and do not affect other tenants.
        """
        now_ns = self._records.now_ns()
        since_step_ns = self._since_step_ns(now_ns)
        periods = self._periods(tenant)
        if isinstance(periods, str):
            _fail(done, tenant, periods)
            periods = Periods(0)
        blocks = self._records.candidates(tenant, periods, now_ns, self._waited_since_ns(now_ns), MAX_BLOCKS)
        steps = plan_retention(blocks, periods, now_ns, self._waits, since_step_ns)
        done.unmarked += self._move(steps, RetentionAction.UNMARK, now_ns)
        done.marked += self._move(steps, RetentionAction.MARK, now_ns)
        if doomed := [due.block for due in steps if due.action is RetentionAction.DELETE]:
            self._before_deleting([f"{block.prefix}/{block.ulid}" for block in doomed])
        deleted: list[CatalogueBlock] = []
        try:
            for due in steps:
                if due.action in (RetentionAction.DELETE, RetentionAction.FORGET):
                    if is_over():
                        done.is_cut_short = True
                        break
                    if not self._remove(due, periods, now_ns, deleted, done):
                        break
        finally:
            if deleted:
                done.deleted += len(deleted)
                done.deleted_bytes += sum(block.size_bytes for block in deleted)
                self._records.audit_deletion(tenant, deleted)

    def _periods(self, tenant: str) -> Periods | str:
        """Return the tenant's retention periods, or an error message if its settings are invalid."""
        return self._valid_periods(self._records.limits(tenant))

    def _valid_periods(self, limits: Limits) -> Periods | str:
        return retention_contradiction(limits, self._held_ns) or periods_of(limits)

    def _waited_since_ns(self, now_ns: int) -> dict[BlockState, int]:
        return {state: now_ns - self._waits.of(state) for state in BlockState}

    def _move(self, steps: Sequence[RetentionStep], action: RetentionAction, now_ns: int) -> int:
        blocks = [step.block for step in steps if step.action is action]
        return self._move_blocks(blocks, action, now_ns) if blocks else 0

    def _move_blocks(self, blocks: Sequence[CatalogueBlock], action: RetentionAction, now_ns: int) -> int:
        to = step(blocks[0].state, action)
        assert to is not None, "only the forget action removes a catalogue row"
        return self._records.move(blocks, to, now_ns)

    def _remove(
        self, step: RetentionStep, periods: Periods, now_ns: int, deleted: list[CatalogueBlock], done: RetentionResult
    ) -> bool:
        """Delete one block's objects or remove its catalogue row. Return whether to continue with this tenant's other
        blocks.
        """
        block = step.block
        try:
            if step.action is RetentionAction.FORGET:
                self._forget(block)
                return True
            if block.state is BlockState.MARKED:
                if self._periods(block.tenant) != periods:
                    return False  # the settings changed since planning: leave it to the next run
                self._check(block, now_ns - periods.of(block.level, block.retention_rule))
            began_ns = self._records.now_ns()
            if not self._move_blocks([block], RetentionAction.DELETE, began_ns):
                return True  # a concurrent run changed the block
            doomed = replace(block, state=BlockState.DELETING, since_ns=began_ns)
            self._delete_objects(doomed)
            if self._move_blocks([doomed], RetentionAction.FINISH, self._records.now_ns()):
                if block.is_superseded:
                    done.replaced += 1
                else:
                    deleted.append(block)
        except CatalogueMismatchError as error:
            _fail(done, block.tenant, str(error))
        except StorageError as error:
            _fail(done, block.tenant, f"Block {block.ulid}: {error}.")
            return False  # do not retry a failing bucket until the next run
        return True

    def _check(self, block: CatalogueBlock, cutoff: int) -> None:
        """Raise CatalogueMismatchError unless ``meta.json`` confirms that the block matches its row and has expired.

        If ``meta.json`` is missing, the check passes, so that the block's remaining files are deleted.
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
                f"Block {block.ulid} was skipped because its meta.json and its catalogue row disagree on the "
                "tenant, time range or retention rule: run catalogue rebuild."
            )

    def _delete_objects(self, block: CatalogueBlock) -> bool:
        """Delete a block's objects, and return whether any objects existed.

        ``meta.json`` is deleted first, so that no reader mistakes the remaining objects for a block.
        """
        folder = self._folder_of(block)
        keys = sorted(self._bucket.list(folder), key=lambda key: key != folder + META_FILE)
        for key in keys:
            self._bucket.delete(key)
        if self._derived_key is not None and block.level > 1:
            self._bucket.delete(self._derived_key(block.tenant, block.ulid))
        return bool(keys)

    def _forget(self, block: CatalogueBlock) -> None:
        """Remove a deleted block's catalogue row.

        If the block's objects have reappeared in the bucket, delete them again and restart the waiting period instead.
        """
        if self._delete_objects(block):
            self._move_blocks([block], RetentionAction.FINISH, self._records.now_ns())
        else:
            self._records.forget(block)

    def _folder_of(self, block: CatalogueBlock) -> str:
        """Return the key prefix of a block.

        Raises CatalogueMismatchError if the prefix is outside the tenant's folder.
        """
        if block.prefix != self._folder_of_tenant(block.tenant):
            raise CatalogueMismatchError(
                f"Block {block.ulid} was skipped because its catalogue row names the folder "
                f"{block.prefix!r}, which belongs to another tenant."
            )
        return block_key(block.prefix, block.ulid, META_FILE).removesuffix(META_FILE)


def _fail(done: RetentionResult, tenant: str, message: str) -> None:
    done.failed += 1
    done.problems.append(f"{tenant}: {message}")
    log.error("retention_left_something", tenant=tenant, problem=message)
