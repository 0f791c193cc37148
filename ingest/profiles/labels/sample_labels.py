"""Sample labels that are stored beside the samples, so that a series identifies only the sender.

A profile's samples are divided into *groups*, one per label set. Queries treat each group as a profile of its own,
whose labels are those of the series and of the label set together.
"""

from collections.abc import Iterable
from itertools import chain
from typing import Final, NamedTuple

from ingest.profiles.labels.labels import LABEL_SERVICE_NAME, fingerprint
from ingest.profiles.stacks.columns import Labels

#: Bytes that never occur in UTF-8. One precedes each name and value, the other separates label sets.
BEFORE_TEXT: Final = b"\xff"
BETWEEN_SETS: Final = b"\xfe"
#: The id of a group is the id of its profile, XOR these bits of the label set's fingerprint.
GROUP_ID_MASK: Final = (1 << 48) - 1

_CACHE_BYTES: Final = 48 << 20
_LABEL_BYTES: Final = 200  # the objects of one cached label


class LabelSet(NamedTuple):
    """The sample labels of one group."""

    labels: Labels
    encoded: bytes
    fingerprint: int  #: 0 for the empty set

    @classmethod
    def of(cls, labels: Labels) -> LabelSet:
        """Build the set from labels that are sorted by name."""
        encoded = b"".join([BEFORE_TEXT + text.encode() for text in chain.from_iterable(labels)])
        return cls(labels, encoded, fingerprint(labels) if labels else 0)


def can_label_samples(name: str) -> bool:
    """Return whether a label set may have this name. The service and private labels always belong to the series."""
    return name != LABEL_SERVICE_NAME and not name.startswith("__")


def label_sets_within(sender: Labels, groups: Iterable[Labels]) -> bytes:
    """Return the encoded labels that each group has in addition to those of its sender.

    The result is empty if no group has any. It is also empty if the groups need series of their own, for example
    because a relabelling rule derives their service from a sample label.
    """
    shared = set(sender)
    found = []
    for labels in groups:
        own = tuple([pair for pair in labels if pair not in shared])
        if len(labels) - len(own) != len(sender) or not all(can_label_samples(name) for name, _ in own):
            return b""
        found.append(LabelSet.of(own).encoded)
    return BETWEEN_SETS.join(found) if any(found) else b""


def decode_pairs(encoded: bytes) -> list[tuple[str, str]]:
    """Decode alternating names and values. Raises ValueError."""
    words = [text.decode() for text in encoded.split(BEFORE_TEXT)[1:]]
    return list(zip(words[::2], words[1::2], strict=True))


class _LabelSetCache(dict[bytes, LabelSet]):
    """All processes of a service send the same label sets in every upload. A hit runs no Python code."""

    size_bytes = 0

    def __missing__(self, encoded: bytes) -> LabelSet:
        if self.size_bytes > _CACHE_BYTES:
            self.clear()
            self.size_bytes = 0
        found = self[encoded] = LabelSet.of(tuple(sorted(decode_pairs(encoded))))
        self.size_bytes += 3 * len(encoded) + _LABEL_BYTES * (len(found.labels) + 1)
        return found


_cache = _LabelSetCache()


def decode_label_sets(encoded: bytes) -> tuple[LabelSet, ...]:
    """Decode label sets whose labels may be in any order. Raises ValueError."""
    return tuple(map(_cache.__getitem__, encoded.split(BETWEEN_SETS)))
