"""Counts the acks of a replica set until the outcome of a write is known.

Client errors and server errors are counted separately, so that a write is rejected as a client error only if a quorum
of replicas rejects it. The outcome is final: later acks do not change it.
"""

from enum import Enum


class QuorumOutcome(Enum):
    """Outcome of the acks so far."""

    PENDING = "pending"
    OK = "ok"
    FAILED_CLIENT = "failed: the sender's fault"
    FAILED_SERVER = "failed: the servers' fault"


class KeyTracker:
    """Tracks the acks of one key's replicas. Not thread-safe."""

    __slots__ = (
        "_client_errors",
        "_max_errors",
        "_min_success",
        "_remaining",
        "_server_errors",
        "_successes",
        "verdict",
    )

    def __init__(self, replicas: int, max_errors: int) -> None:
        """Expect ``replicas`` acks, of which ``max_errors`` may be errors.

        Raises ValueError unless 0 <= max_errors < replicas.
        """
        if not 0 <= max_errors < replicas:
            raise ValueError(f"{replicas} replicas cannot tolerate {max_errors} errors")
        self._max_errors = max_errors
        self._min_success = replicas - max_errors
        self._remaining = replicas
        self._successes = 0
        self._client_errors = 0
        self._server_errors = 0
        self.verdict = QuorumOutcome.PENDING

    def record(self, success: bool, client_error: bool = False) -> QuorumOutcome:
        """Count one replica's ack and return the outcome so far."""
        if self.verdict is not QuorumOutcome.PENDING:
            return self.verdict
        self._remaining -= 1
        if success:
            self._successes += 1
        elif client_error:
            self._client_errors += 1
        else:
            self._server_errors += 1
        if self._successes == self._min_success:
            self.verdict = QuorumOutcome.OK
        elif self._client_errors > self._max_errors:
            self.verdict = QuorumOutcome.FAILED_CLIENT
        elif self._server_errors > self._max_errors or self._remaining == 0:
            # Too many server errors, or a mix of both kinds after all acks: a retry may succeed.
            self.verdict = QuorumOutcome.FAILED_SERVER
        return self.verdict
