"""A kernel that copies a protobuf message without one of its fields."""

import numpy as np

from ingest.jit.decorators import checked_kernel
from ingest.profiles.pprof.varint_kernels import LOW, read_tag, skip_field
from ingest.profiles.stacks.columns import U8


@checked_kernel
def copy_without(raw: U8, field_number: int, out: U8) -> int:
    """Copy all fields of ``raw`` except ``field_number`` to ``out``, which has the same size. Return the bytes written.

    Copying would stop at a malformed field, but callers only pass messages that they have already decoded.
    """
    position, written = 0, 0
    while position < len(raw):
        tag = read_tag(raw, position, len(raw))
        if tag < 0:
            break
        end = skip_field(raw, tag >> 32, len(raw), tag & 7)
        if end < 0:
            break
        if (tag & LOW) >> 3 != field_number:
            for index in range(position, end):
                out[written] = raw[index]
                written += 1
        position = end
    return written


def warm_up() -> None:
    """Compile the kernel for the dtypes used in production."""
    raw = np.frombuffer(b"\x08\x01", np.uint8)
    copy_without(raw, 2, np.zeros(2, np.uint8))
