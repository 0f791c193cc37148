"""The thread that keeps one instance in the ring by executing the steps of :mod:`ring.core.lifecycle`.

Every failure is logged, counted and retried with backoff. The thread never removes the instance from the ring by
itself. The service that uses the lifecycler must call ``leave`` and ``finish``, because only that service knows when
its data is safe.
"""

import logging
import random
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import redis

from ring.config import RingConfig
from ring.core import lifecycle
from ring.core.desc import MAIN_REDIS, Instance
from ring.core.join_order import predecessor
from ring.core.lifecycle import InstancePlan, Membership, Publish, Remove, SaveTokens, Step
from ring.core.readiness import why_not_ready
from ring.core.spread_tokens import SpreadMinimizing
from ring.core.states import InstanceState
from ring.errors import NameInUseError, RingConfigError, RingStoreError
from ring.redis_store import RedisRingStore
from ring.tokens_file import read_tokens, tokens_path, write_tokens

logger = logging.getLogger(__name__)

#: First and maximum delay of the exponential backoff. They are short because a heartbeat may be due.
_FIRST_RETRY_SECONDS = 0.1
_LAST_RETRY_SECONDS = 2.0


class _ConflictError(Exception):
    """The ring changed between the read and the write, so the event must be retried."""


@dataclass(frozen=True, slots=True)
class ShutdownOptions:
    """What an instance does with its ring entry and tokens at shutdown."""

    unregister: bool
    clear_tokens: bool  #: applies only with ``unregister``


class Lifecycler:
    """Manages one instance's ring membership. Call ``start``, then ``leave``, then ``finish`` once all data is safe."""

    def __init__(
        self,
        client: redis.Redis,
        config: RingConfig,
        instance_id: str,
        addr: str,
        zone: str = "",
        versions: tuple[tuple[str, int], ...] = (),
        rng: random.Random | None = None,
        clock_seconds: Callable[[], float] = time.monotonic,
        queue_redis: str = MAIN_REDIS,
        *,
        before_change: Callable[[Instance | None], None],
    ) -> None:
        """Create the lifecycler. The Redis ``client`` must have a socket timeout.

        ``before_change`` is called before each change of the ring, with the new entry if there is one. It may raise to
        prevent the change.

        Raises RingConfigError if the configuration is invalid, and ValueError if the zones are invalid.
        """
        problems = config.validate()
        if problems:
            raise RingConfigError(" ".join(problems))
        self.config = config
        self.store = RedisRingStore(client, config.name)
        self._plan = replace(_plan(config, instance_id, addr, zone, versions), queue_redis=queue_redis)
        self._rng = rng if rng is not None else random.SystemRandom()
        self._clock_seconds = clock_seconds
        self._tokens_path = (
            tokens_path(config.tokens_file_dir, config.name, instance_id) if config.tokens_file_dir else None
        )
        self._membership: Membership | None = None
        self._next_beat = 0.0
        self._unbroken_since = clock_seconds()
        self._leave_wanted = False
        self._left = False
        self._finish_wanted: ShutdownOptions | None = None
        self._finished = False
        self._ready_since: float | None = None
        self._is_ready = False
        self.failures = 0  #: attempts that failed since the start
        self.last_error = ""  #: why the latest attempt failed; empty when it succeeded
        self._before_change = before_change
        self._stop = False
        self._wake = threading.Condition()
        self._thread: threading.Thread | None = None

    # ------------------------------------------------------------------------------------------------ for owners

    @property
    def instance_id(self) -> str:
        return self._plan.id

    @property
    def entry(self) -> Instance | None:
        """The instance's entry as last written or read; None before the first contact with Redis."""
        membership = self._membership
        return membership.entry if membership is not None else None

    @property
    def state(self) -> InstanceState | None:
        """The instance's state, or None if the instance has not joined the ring yet or has already left."""
        entry = self.entry
        return None if entry is None or self._finished else entry.state

    def start(self) -> None:
        """Start the thread. Idempotent."""
        if self._thread is None:
            self._thread = threading.Thread(target=self._run, name=f"ring-lifecycler-{self._plan.id}", daemon=True)
            self._thread.start()

    def why_not_ready(self) -> str | None:
        """Return why the instance is not ready, or None if it is ready. Once the instance is ready, it stays ready."""
        if self._is_ready:
            return None
        try:
            view = self.store.load().view
        except (redis.RedisError, OSError) as error:
            reason: str | None = f"The ring cannot be read: {error}"
        else:
            timeout_ms = self.config.rules.heartbeat_timeout_ms
            reason = why_not_ready(
                view.ring, self._plan.id, view.ring_ms, timeout_ms, self.config.readiness_checks_ring
            )
        now = self._clock_seconds()
        if reason is not None:
            self._ready_since = None
            return reason
        if self._ready_since is None:
            self._ready_since = now
        left = self._ready_since + self.config.min_ready_seconds - now
        if left > 0:
            return f"Waiting another {left:.1f} s for the minimum ready duration."
        self._is_ready = True
        return None

    def leave(self, timeout_seconds: float) -> bool:
        """Enter the LEAVING state; heartbeats continue until ``finish``. Return False if the write timed out."""
        with self._wake:
            self._leave_wanted = True
            self._wake.notify_all()
        return self._wait_for(lambda: self._left, timeout_seconds)

    def finish(self, timeout_seconds: float, unregister: bool | None = None, clear_tokens: bool | None = None) -> bool:
        """Sleep for the configured ``final_sleep_seconds``, then leave the ring and stop the thread.

        Returns False if the write to the ring timed out. ``unregister`` and ``clear_tokens`` override the
        configuration. Tokens are cleared only when unregistering, because an instance that stays registered must return
        with the same tokens.
        """
        if self.config.final_sleep_seconds and not self._finished:
            self._wait_for(lambda: self._stop, self.config.final_sleep_seconds)
        wanted = ShutdownOptions(
            self.config.unregister_on_shutdown if unregister is None else unregister,
            self.config.clear_tokens_on_shutdown if clear_tokens is None else clear_tokens,
        )
        with self._wake:
            self._finish_wanted = wanted
            self._wake.notify_all()
        is_finished = self._wait_for(lambda: self._finished, timeout_seconds)
        self.stop()
        return is_finished

    def stop(self, timeout_seconds: float = 5.0) -> None:
        """Stop the thread without changing the entry. Other processes see this as a crash."""
        with self._wake:
            self._stop = True
            self._wake.notify_all()
        if self._thread is not None:
            self._thread.join(timeout_seconds)

    def _wait_for(self, condition: Callable[[], bool], timeout_seconds: float) -> bool:
        with self._wake:
            return self._wake.wait_for(condition, timeout_seconds)

    # -------------------------------------------------------------------------------------------------- the loop

    def _run(self) -> None:
        retry_seconds = _FIRST_RETRY_SECONDS
        while not self._stop:
            try:
                self._advance()
            except _ConflictError:
                pause = self._rng.uniform(0.0, 0.05)
            except (redis.RedisError, OSError, NameInUseError, RingStoreError) as error:
                pause = retry_seconds = self._record_failure(error, retry_seconds)
                logger.warning("ring heartbeat failed instance=%s error=%s", self._plan.id, self.last_error)
            except Exception as error:  # a bug must not end the thread, or the instance would appear dead
                pause = retry_seconds = self._record_failure(error, retry_seconds)
                logger.exception("ring lifecycler failed instance=%s", self._plan.id)
            else:
                self.last_error = ""
                retry_seconds = _FIRST_RETRY_SECONDS
                pause = self._until_due()
            with self._wake:
                self._wake.notify_all()
                if not self._stop and (self.last_error or not self._has_request()):
                    self._wake.wait(pause)

    def _record_failure(self, error: Exception, retry_seconds: float) -> float:
        self.failures += 1
        self.last_error = f"{type(error).__name__}: {error}"
        self._unbroken_since = self._clock_seconds()
        return min(retry_seconds * 2, _LAST_RETRY_SECONDS)

    def _has_request(self) -> bool:
        wants_to_leave = self._leave_wanted and not self._left
        return wants_to_leave or (self._finish_wanted is not None and not self._finished)

    def _until_due(self) -> float:
        """Return the seconds until the next heartbeat or scheduled step."""
        if self._finished:
            return self.config.heartbeat_period_seconds
        due = self._next_beat
        step_ms = self._membership.due_ms() if self._membership is not None else None
        if step_ms is not None:
            due = min(due, step_ms / 1000)
        return max(0.0, due - self._clock_seconds())

    def _advance(self) -> None:
        """Execute the most urgent pending step."""
        if self._finished:
            return
        membership = self._membership
        clock_ms = self._clock_ms()
        if self._finish_wanted is not None:
            self._end(membership)
        elif membership is None:
            view = self.store.load().view
            self._apply(lifecycle.start(self._plan, view, self._file_tokens(), clock_ms, self._rng))
        elif self._leave_wanted and not self._left:
            found, ring_ms = self.store.entry(self._plan.id)
            self._apply(lifecycle.leave(membership, found, ring_ms))
            self._left = True
        elif (due := membership.due_ms()) is not None and clock_ms >= due:
            self._apply(lifecycle.poll(membership, self.store.load().view, clock_ms, self._rng))
        elif self._clock_seconds() >= self._next_beat:
            self._beat(membership, clock_ms)

    def _beat(self, membership: Membership, clock_ms: int) -> None:
        found, ring_ms = self.store.heartbeat(self._plan.id)
        self._apply(lifecycle.beat(membership, found, ring_ms, clock_ms))
        self._next_beat = clock_ms / 1000 + self.config.heartbeat_period_seconds
        unbroken = self._clock_seconds() - self._unbroken_since
        # After a Redis outage every heartbeat is old. Forget other instances only if this one has had no failure for
        # the whole period.
        if 0 < self.config.auto_forget_seconds < unbroken and self._membership is not None:
            self._apply(lifecycle.forget_silent(self._membership, self.store.load().view))

    def _end(self, membership: Membership | None) -> None:
        wanted = self._finish_wanted
        if membership is not None and wanted is not None:
            for instruction in lifecycle.finish(membership, wanted.unregister):
                self._execute(instruction)
            if wanted.unregister and wanted.clear_tokens:
                self.clear_tokens_file()
        self._finished = True

    def _apply(self, step: Step) -> None:
        """Execute a step's instructions, then adopt its membership."""
        for instruction in step.instructions:
            self._execute(instruction)
        before = self._membership.state if self._membership is not None else "absent"
        if before != step.membership.state:
            reasons = [instruction.reason for instruction in step.instructions if isinstance(instruction, Publish)]
            why = ", ".join(reasons) or "this state was found in the ring"
            logger.info(
                "ring state instance=%s before=%s after=%s reason=%s", self._plan.id, before, step.membership.state, why
            )
        self._membership = step.membership

    def _execute(self, instruction: lifecycle.Instruction) -> None:
        match instruction:
            case Publish(entry, expected, reason, revision):
                self._before_change(entry)
                if not self.store.publish(entry, expected, reason, revision):
                    raise _ConflictError
            case Remove(instance_id, reason, heartbeat_ms):
                self._before_change(None)
                self.store.remove(instance_id, reason, heartbeat_ms)
            case SaveTokens(tokens):
                self._save_tokens(tokens)

    # ------------------------------------------------------------------------------------------------ tokens file

    def _file_tokens(self) -> tuple[int, ...]:
        if self._tokens_path is None:
            return ()
        try:
            return read_tokens(self._tokens_path)
        except (OSError, ValueError) as error:
            logger.error("ring tokens file ignored path=%s error=%s", self._tokens_path, error)
            return ()

    def _save_tokens(self, tokens: tuple[int, ...]) -> None:
        if self._tokens_path is None:
            return
        try:
            write_tokens(self._tokens_path, tokens)
        except OSError as error:
            logger.error("ring tokens file not written path=%s error=%s", self._tokens_path, error)

    def clear_tokens_file(self) -> None:
        """Delete the tokens file, so that a restart without a ring entry joins as a new instance."""
        if self._tokens_path is not None:
            Path(self._tokens_path).unlink(missing_ok=True)

    def _clock_ms(self) -> int:
        return round(self._clock_seconds() * 1000)


def _plan(
    config: RingConfig, instance_id: str, addr: str, zone: str, versions: tuple[tuple[str, int], ...]
) -> InstancePlan:
    spread = config.token_strategy == "spread-minimizing"
    return InstancePlan(
        id=instance_id,
        addr=addr,
        zone=zone,
        tokens_per_instance=config.tokens_per_instance,
        join_after_ms=round(config.join_after_seconds * 1000),
        observe_period_ms=round(config.observe_period_seconds * 1000),
        unregister_on_shutdown=config.unregister_on_shutdown,
        auto_forget_ms=round(config.auto_forget_seconds * 1000),
        joins_after=predecessor(instance_id) if spread and config.can_join_timeout_seconds else "",
        can_join_timeout_ms=round(config.can_join_timeout_seconds * 1000) if spread else 0,
        versions=versions,
        token_source=SpreadMinimizing(zone, config.spread_zones) if spread else lifecycle.draw_randomly,
    )
