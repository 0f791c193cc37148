"""Early eviction of local blocks when the disk is nearly full.

A block is never evicted before it is uploaded and in the catalogue, because it may be the only replica. If no block can
be evicted, the ingester becomes read-only.
"""

from collections.abc import Callable, Sequence

#: Early eviction starts when the free space is below this multiple of the configured minimum.
ROOM_FACTOR = 2


def make_room(
    uploaded: Sequence[str], free_bytes: Callable[[], int], wanted_bytes: int, evict: Callable[[str], None]
) -> int:
    """Evict already uploaded blocks, oldest first, until ``wanted_bytes`` are free.

    Return the number of evicted blocks. Stops early if an eviction frees no space. In that case a file system snapshot
    or a running query is holding the space, and more evictions would not help.
    """
    evicted = 0
    free = free_bytes()
    for ulid in uploaded:
        if free >= wanted_bytes:
            break
        evict(ulid)
        evicted += 1
        before, free = free, free_bytes()
        if free <= before:
            break
    return evicted
