"""The contents of a profile in forms that tests can compare."""

from __future__ import annotations

from itertools import pairwise

from ingest.profiles.flamegraph.flamegraph_kernels import folded_lines
from ingest.profiles.pprof.encode import _encode
from ingest.profiles.stacks.columns import ProfileGroup, StackProfile, Symbols
from ingest.profiles.stacks.projection import by_name
from ingest.profiles.stacks.projection_kernels import gather_bytes


def collapsed(profile: StackProfile) -> list[tuple[str, int]]:
    """Return each collapsed stack (``root;...;leaf``) with its value, sorted bytewise by stack.

    A value that belongs to no function has the stack ``""``.
    """
    profile = by_name(profile)
    symbols = profile.symbols
    name_offsets, name_bytes = gather_bytes(symbols.string_offsets, symbols.string_bytes, symbols.function_name)
    nodes, offsets, text = folded_lines(
        symbols.node_parent, symbols.node_location, profile.node_self, name_offsets, name_bytes
    )
    whole = text.tobytes()
    stacks = [whole[start:end] for start, end in pairwise(offsets.tolist())]
    lines = sorted(zip(stacks, profile.node_self[nodes].tolist(), strict=True))
    return [(stack.decode("utf-8", "replace"), value) for stack, value in lines]


def encode_groups(symbols: Symbols, group: ProfileGroup) -> bytes:
    """Return a google.v1.Profile of one group with all its sample types; span ids are not written."""
    return _encode(
        symbols,
        group.sample_types,
        group.period_type,
        (group.time_ns, group.duration_ns, group.period),
        group.sample_node,
        group.sample_values,
    )


def stacks_of_tree(data: bytes) -> dict[tuple[str, ...], int]:
    """Return the values of an encoded tree, keyed by path from the root. Equal stacks are summed."""
    found: dict[tuple[str, ...], int] = {}
    position = 0

    def number() -> int:
        nonlocal position
        value = shift = 0
        while True:
            byte = data[position]
            position += 1
            value |= (byte & 127) << shift
            if byte < 128:
                return value
            shift += 7

    path: list[str] = []
    missing: list[int] = []  # number of unread children of each node on the path
    while data:
        size = number()
        path.append(data[position : position + size].decode())
        position += size
        if value := number():
            stack = tuple(path[1:])
            found[stack] = found.get(stack, 0) + value
        missing.append(number())
        while missing and not missing[-1]:
            missing.pop()
            path.pop()
        if not missing:
            break
        missing[-1] -= 1
    assert position == len(data)
    return found
