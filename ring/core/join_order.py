"""Join order for spread-minimizing tokens: instance n joins after instance n - 1.

The tokens of instance n split the ranges of all earlier instances, so ownership is even only if all earlier instances
are present. An instance therefore waits for its predecessor, with a timeout so that a missing instance does not block
the others (see CanJoin in dskit's ``ring/spread_minimizing_token_generator.go``).
"""

from ring.core.desc import RingDesc
from ring.core.spread_tokens import instance_number


def predecessor(instance_id: str) -> str:
    """Return the id of the instance with the next lower number, or "" if this instance has the number 0.

    Raises ValueError if the id has no number.
    """
    number = instance_number(instance_id)
    return f"{instance_id.rpartition('-')[0]}-{number - 1}" if number else ""


def has_joined(ring: RingDesc, instance_id: str) -> bool:
    """Return whether the instance has tokens in the ring, whatever its state."""
    found = ring.get(instance_id)
    return found is not None and bool(found.tokens)
