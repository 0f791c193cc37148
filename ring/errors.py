"""The exceptions of the ring.

A key without a usable replica set is not an exception but a result: :class:`ring.core.replication.RingRejection`.
"""


class RingError(Exception):
    """Base class of the ring's exceptions."""


class IllegalTransitionError(RingError):
    """An instance cannot reach the requested state from its current state."""

    def __init__(self, current: str, target: str) -> None:
        super().__init__(f"changing instance state from {current} to {target} is not allowed")
        self.current = current
        self.target = target


class RingConfigError(RingError):
    """The ring's configuration is invalid. The message lists every problem."""


class RingStoreError(RingError):
    """The store's content is invalid, or could not be updated."""


class EntryDamagedError(RingStoreError):
    """One entry of the ring cannot be read."""


class NotReadyError(RingError):
    """The ring did not become usable before the timeout."""


class NameInUseError(RingError):
    """Another live process works under the instance's name."""
