"""Kernels that give each service its own copy of the shared stacks, locations and functions.

``starts`` (int64[services+1]) splits an array into one segment per service. ``stamps`` has one entry per row of the
referenced table, initially zero. Service s marks a row as seen by writing s + 1, so the array needs no clearing between
services.
"""

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32, U64


@kernel
def used_nodes(service: I64, place: I64, offsets: I64, node: U32, stamps: U32, keys: U64) -> int:
    """Write a key for each sample of these rows into ``keys``, and return the number of keys written.

    The key is ``service << 32 | node``. Most duplicates are skipped: a key is repeated only if another service has used
    the same node in the meantime. ``keys`` must have one entry per sample.
    """
    count = 0
    for i in range(len(place)):
        stamp = np.uint32(service[i] + 1)
        for j in range(offsets[place[i]], offsets[place[i] + 1]):
            if stamps[node[j]] != stamp:
                stamps[node[j]] = stamp
                keys[count] = (np.uint64(service[i]) << np.uint64(32)) | np.uint64(node[j])
                count += 1
    return count


@kernel
def with_ancestors(parents: U32, starts: I64, nodes: U32) -> tuple[U32, I64]:
    """Add the ancestors to each service's nodes. Return the extended node array and its new ``starts``.

    Each service's nodes are in ascending order and exclude the root.
    """
    stamps = np.zeros(len(parents), np.uint32)
    members = np.empty(2 * len(nodes) + 16, np.uint32)
    member_starts = np.zeros(len(starts), np.int64)
    count = 0
    for service in range(len(starts) - 1):
        for at in range(starts[service], starts[service + 1]):
            node = nodes[at]
            while node != 0 and stamps[node] != service + 1:
                stamps[node] = service + 1
                if count == len(members):
                    members = np.concatenate((members, np.empty(len(members), np.uint32)))
                members[count] = node
                count += 1
                node = parents[node]
        members[member_starts[service] : count].sort()
        member_starts[service + 1] = count
    return members[:count].copy(), member_starts


@kernel
def parents_of(parents: U32, starts: I64, members: U32) -> U32:
    """Return the parent of each node in ``members``, as a 1-based index into ``members``. The index 0 means
    the root.
    """
    places = np.zeros(len(parents), np.uint32)
    found = np.empty(len(members), np.uint32)
    for service in range(len(starts) - 1):
        for at in range(starts[service], starts[service + 1]):
            places[members[at]] = at + 1
            found[at] = places[parents[members[at]]]
    return found


@kernel
def number_by_service(starts: I64, references: U32, stamps: U32) -> tuple[U32, U32, I64]:
    """Renumber the referenced rows separately for each service, in order of first use.

    Returns three arrays: the renumbered references, the old row number of each new row, and the first new row number of
    each service.
    """
    numbers = np.empty(len(stamps), np.uint32)
    found = np.empty(len(references), np.uint32)
    order = np.empty(len(references), np.uint32)
    new_starts = np.zeros(len(starts), np.int64)
    count = 0
    for service in range(len(starts) - 1):
        for at in range(starts[service], starts[service + 1]):
            row = references[at]
            if stamps[row] != service + 1:
                stamps[row] = service + 1
                numbers[row] = count
                order[count] = row
                count += 1
            found[at] = numbers[row]
        new_starts[service + 1] = count
    return found, order[:count].copy(), new_starts


@kernel
def place_samples(service: I64, offsets: I64, node: U32, starts: I64, members: U32, places: U32) -> None:
    """Convert each sample's node from the shared numbering to the per-service numbering of :func:`parents_of`.

    Rows should be grouped by service, because the scratch array ``places`` (one entry per shared node) is refilled
    whenever the service changes.
    """
    current = np.int64(-1)
    for i in range(len(service)):
        if service[i] != current:
            current = service[i]
            for at in range(starts[current], starts[current + 1]):
                places[members[at]] = at + 1
        for j in range(offsets[i], offsets[i + 1]):
            node[j] = places[node[j]]


def warm_up() -> None:
    """Compile every kernel of this file on one row of one service with one node."""
    none, one, node = np.zeros(1, np.int64), np.array([0, 1], np.int64), np.ones(1, np.uint32)
    parents, stamps = np.zeros(2, np.uint32), np.zeros(2, np.uint32)
    used_nodes(none, none, one, node, stamps.copy(), np.zeros(1, np.uint64))
    members, starts = with_ancestors(parents, one, node)
    parents_of(parents, starts, members)
    number_by_service(starts, members, stamps.copy())
    place_samples(none, one, node, starts, members, stamps)
