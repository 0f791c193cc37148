"""The identity of a profile: sixteen bytes derived from its content.

The same profile sent twice, delivered twice or held by several replicas has one identity, so it is recognised
wherever it turns up: in a head, in a write-ahead log, in a block and in the merge of a query.
"""

from __future__ import annotations

import struct
from hashlib import blake2b

from ingest.profiles.stacks.columns import Labels

#: Bytes of a profile id.
PROFILE_ID_BYTES = 16

# Separates these digests from any other use of BLAKE2b and names the version of the field layout below.
_PERSON = b"profile-id-v1"
_TAIL = struct.Struct("<qQQ")
_LENGTH = struct.Struct("<I")


def id_text(profile_id: bytes) -> str:
    """Return an id as it is shown: the text of a UUID."""
    digits = profile_id.hex()
    return f"{digits[:8]}-{digits[8:12]}-{digits[12:16]}-{digits[16:20]}-{digits[20:]}"


def profile_id_in(series: blake2b, time_ns: int, digest_hi: int, digest_lo: int) -> bytes:
    """Return the id of a profile of the series that :func:`series_digest` was made for, which stays as it is.

    ``digest_hi`` and ``digest_lo`` are the unsigned 64-bit halves of a digest over the normalised samples of all types.
    """
    digest = series.copy()
    digest.update(_TAIL.pack(time_ns, digest_hi, digest_lo))
    return digest.digest()


def series_digest(tenant: str, labels: Labels) -> blake2b:
    """Return the digest with which the ids of all profiles of a series begin.

    ``labels`` are without the server's private ones. Every text is prefixed by its length, so that no two different
    contents are the same bytes. Text must be valid UTF-8.
    """
    pack = _LENGTH.pack
    parts = [b"", pack(len(labels))]
    tenant_bytes = tenant.encode()
    parts[0] = pack(len(tenant_bytes)) + tenant_bytes
    for name, value in labels:
        name_bytes, value_bytes = name.encode(), value.encode()
        parts += (pack(len(name_bytes)), name_bytes, pack(len(value_bytes)), value_bytes)
    return blake2b(b"".join(parts), digest_size=PROFILE_ID_BYTES, person=_PERSON)
