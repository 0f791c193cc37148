"""The configuration of a ring."""

import re
from dataclasses import dataclass

from ring.core.replication import RingRules

#: More tokens make snapshots slow without improving the balance.
MAX_TOKENS_PER_INSTANCE = 4096

#: Fields that are waiting times; 0 disables the wait.
_WAITS = (
    "observe_period_seconds",
    "join_after_seconds",
    "can_join_timeout_seconds",
    "final_sleep_seconds",
    "min_ready_seconds",
    "auto_forget_seconds",
)
#: Name of the default ring, whose Redis keys have no prefix.
DEFAULT_NAME = "ingesters"
#: An instance is shown as unhealthy after this many missed heartbeats. The minimum number of seconds allows for
#: heartbeats that are delayed on a busy machine.
_MISSED_BEATS, _MIN_SILENCE_SECONDS = 3, 15.0
_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.-]{0,63}")


@dataclass(frozen=True, slots=True)
class RingConfig:
    """Ring settings. All processes of a cluster must agree on name, replication, zones and heartbeat timeout."""

    name: str = DEFAULT_NAME
    replication_factor: int = 3
    zone_awareness_enabled: bool = False
    heartbeat_period_seconds: float = 5.0
    heartbeat_timeout_seconds: float = 60.0
    tokens_per_instance: int = 128
    token_strategy: str = "random"  #: or ``spread-minimizing``
    spread_zones: tuple[str, ...] = ()  #: all zones of the cluster in order; for ``spread-minimizing``
    observe_period_seconds: float = 0.0  #: Redis is consistent, so tokens cannot conflict and 0 is safe
    join_after_seconds: float = 0.0
    can_join_timeout_seconds: float = 300.0  #: for ``spread-minimizing``: wait for the previous instance; 0 = no wait
    final_sleep_seconds: float = 0.0  #: delay between finishing all work and leaving; heartbeats continue
    unregister_on_shutdown: bool = True
    clear_tokens_on_shutdown: bool = False  #: an unregistered instance gets new tokens when it returns
    tokens_file_dir: str = ""  #: empty = tokens are stored only in the ring
    min_ready_seconds: float = 0.0
    readiness_checks_ring: bool = False  #: ready only while all instances are active and healthy
    auto_forget_seconds: float = 0.0  #: 0 = never; forgetting an instance with data makes reads incomplete

    @property
    def key_prefix(self) -> str:
        """Prefix of Redis keys, so that clusters with different ring names can share a Redis."""
        return "" if self.name == DEFAULT_NAME else f"{self.name}/"

    @property
    def rules(self) -> RingRules:
        """Settings for placement and health."""
        return RingRules(
            self.replication_factor, self.zone_awareness_enabled, round(self.heartbeat_timeout_seconds * 1000)
        )

    @property
    def silence_ms(self) -> int:
        """The heartbeat age at which the web UI and CLI show an instance as unhealthy.

        Placement of series uses the longer heartbeat timeout instead, because moving series is expensive.
        """
        missed_seconds = max(_MISSED_BEATS * self.heartbeat_period_seconds, _MIN_SILENCE_SECONDS)
        return round(1000 * min(missed_seconds, self.heartbeat_timeout_seconds))

    def validate(self) -> list[str]:
        """Return one message per invalid setting."""
        problems = []
        if not _NAME.fullmatch(self.name):
            problems.append(f"The ring name {self.name!r} must be 1 to 64 letters, digits, '_', '.' or '-'.")
        if self.replication_factor < 1:
            problems.append(f"The replication factor {self.replication_factor} must be at least 1.")
        if not 1 <= self.tokens_per_instance <= MAX_TOKENS_PER_INSTANCE:
            problems.append(
                f"The number of tokens per instance must be 1 to {MAX_TOKENS_PER_INSTANCE}, not "
                f"{self.tokens_per_instance}."
            )
        return problems + self._timing_problems() + self._strategy_problems()

    def _timing_problems(self) -> list[str]:
        problems = []
        if self.heartbeat_period_seconds <= 0:
            problems.append("The heartbeat period must be above 0 seconds.")
        if self.heartbeat_timeout_seconds <= 0:
            problems.append("The heartbeat timeout must be above 0 seconds.")
        elif self.heartbeat_timeout_seconds <= self.heartbeat_period_seconds:
            problems.append(
                f"The heartbeat timeout ({self.heartbeat_timeout_seconds:g} s) must be longer than the "
                f"heartbeat period ({self.heartbeat_period_seconds:g} s), or live instances are considered "
                "dead between two heartbeats."
            )
        problems += [f"{name} must not be negative." for name in _WAITS if getattr(self, name) < 0]
        if 0 < self.auto_forget_seconds <= self.heartbeat_timeout_seconds:
            problems.append("auto_forget_seconds must be longer than the heartbeat timeout.")
        return problems

    def _strategy_problems(self) -> list[str]:
        if self.token_strategy == "random":
            return []
        if self.token_strategy != "spread-minimizing":
            return [f"The token strategy {self.token_strategy!r} is neither 'random' nor 'spread-minimizing'."]
        problems = []
        if not 1 <= len(self.spread_zones) <= 8 or len(set(self.spread_zones)) != len(self.spread_zones):
            problems.append("The spread-minimizing strategy needs between 1 and 8 distinct zones in spread_zones.")
        if self.tokens_per_instance > 512:
            problems.append("The spread-minimizing strategy supports at most 512 tokens per instance.")
        if self.tokens_file_dir:
            problems.append(
                "The spread-minimizing strategy computes tokens instead of storing them, so tokens_file_dir "
                "must be empty."
            )
        return problems
