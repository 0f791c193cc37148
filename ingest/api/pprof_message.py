"""Decodes a merged pprof, for the responses that convert it to another format in Python."""

from typing import Final

from ingest.profiles.exports.stacks import too_large
from ingest.querier.types import QueryRejectedError
from ingest.scheduling.account import reserve_memory
from phlareweb.common.proto import profile_pb2

MAX_BYTES: Final = 1 << 25
#: One byte can be a frame. It takes 8 bytes in an array that grows by doubling, and more in the converted form.
_MEMORY_PER_BYTE: Final = 32


def decode_pprof_message(encoded: bytes) -> profile_pb2.Profile:
    """Reserve the memory for a conversion, and decode. Raises QueryRejectedError and QueryCancelledError."""
    if len(encoded) > MAX_BYTES:
        raise QueryRejectedError(too_large(f"{len(encoded)} bytes as pprof", f"{MAX_BYTES}"))
    reserve_memory(_MEMORY_PER_BYTE * len(encoded))
    profile: profile_pb2.Profile = profile_pb2.Profile.FromString(encoded)
    return profile
