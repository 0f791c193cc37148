"""Kernels that give each service stacks, locations and functions of its own, out of those that all share.

``starts`` (int64[services+1]) divides an array into the segments of services. ``stamps`` are zeros, one for each row of
the table that is referred to; a row that service s has seen carries s + 1, so that nothing is cleared between services.
"""

from __future__ import annotations

import numpy as np

from ingest.jit.decorators import kernel
from ingest.profiles.stacks.columns import I64, U32, U64


@kernel
def used_nodes(service: I64, place: I64, offsets: I64, node: U32, stamps: U32, keys: U64) -> int:
    """Write ``service << 32 | node`` for the samples of these rows into ``keys``; return how many there are.

    Most repetitions are left out: all but those between which another service was seen at the node. ``keys`` has room
    for as many as there are samples.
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
    """Add to the nodes of each service their ancestors, without the root; return them ascending, and their starts."""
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
    """Return the parent of each member as its number among them, from 1; 0 is the root."""
    places = np.zeros(len(parents), np.uint32)
    found = np.empty(len(members), np.uint32)
    for service in range(len(starts) - 1):
        for at in range(starts[service], starts[service + 1]):
            places[members[at]] = at + 1
            found[at] = places[parents[members[at]]]
    return found


@kernel
def number_by_service(starts: I64, references: U32, stamps: U32) -> tuple[U32, U32, I64]:
    """Number what ``references`` name anew for each service, by first use.

    Returns the new number of each reference, the old row of each new one, and where the new ones of a service start.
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
    """Replace the shared node of each sample by the one of its row's service, as :func:`parents_of` numbers them.

    Rows of a service should lie together: its members are entered into ``places`` (one for each shared node) each time.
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
