"""Profile ids: 16 bytes derived from the content of a profile.

A profile has the same id if it is sent twice, delivered twice or stored by several replicas. It can therefore be
deduplicated everywhere: in heads, WALs, blocks and query results.
"""

import struct
from collections.abc import Collection, Iterator
from hashlib import blake2b

from ingest.profiles.labels.sample_labels import BETWEEN_SETS, GROUP_ID_MASK, decode_label_sets
from ingest.profiles.stacks.columns import Labels

#: Bytes of a profile id.
PROFILE_ID_BYTES = 16

# BLAKE2b personalisation. It separates these digests from other uses and versions the field layout below.
_PERSON = b"profile-id-v1"
_TAIL = struct.Struct("<qQQ")
_LENGTH = struct.Struct("<I")


def id_text(profile_id: bytes) -> str:
    """Format an id for display, as a UUID."""
    digits = profile_id.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def profile_id_in(series: blake2b, time_ns: int, digest_hi: int, digest_lo: int) -> bytes:
    """Return the id of a profile. ``series`` comes from :func:`series_digest` and is not modified.

    ``digest_hi`` and ``digest_lo`` are the unsigned 64-bit halves of a digest over the normalised samples of all types.
    """
    digest = series.copy()
    digest.update(_TAIL.pack(time_ns, digest_hi, digest_lo))
    return digest.digest()


class GroupIds(Collection[str]):
    """The ids under which queries see the groups of a profile. They are formatted lazily: few responses list them."""

    __slots__ = ("_count", "_label_sets", "_profile_id")

    def __init__(self, profile_id: bytes, label_sets: bytes) -> None:
        self._profile_id, self._label_sets = profile_id, label_sets
        self._count = label_sets.count(BETWEEN_SETS) + 1

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[str]:
        prefix, _, last = id_text(self._profile_id).rpartition("-")
        bits = int(last, 16)
        return (
            f"{prefix}-{bits ^ label_set.fingerprint & GROUP_ID_MASK:012x}"
            for label_set in decode_label_sets(self._label_sets)
        )

    def __contains__(self, text: object) -> bool:
        return any(text == candidate for candidate in self)


def series_digest(tenant: str, labels: Labels) -> blake2b:
    """Return the hash state from which all profile ids of a series are computed.

    ``labels`` must be valid UTF-8 and must not include the server's private labels. Every string is length-prefixed, so
    the encoding is unambiguous.
    """
    pack = _LENGTH.pack
    parts = [b"", pack(len(labels))]
    tenant_bytes = tenant.encode()
    parts[0] = pack(len(tenant_bytes)) + tenant_bytes
    for name, value in labels:
        name_bytes, value_bytes = name.encode(), value.encode()
        parts += (pack(len(name_bytes)), name_bytes, pack(len(value_bytes)), value_bytes)
    return blake2b(b"".join(parts), digest_size=PROFILE_ID_BYTES, person=_PERSON)
