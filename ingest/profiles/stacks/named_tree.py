"""Builds a profile from a tree whose nodes have only function names, without files, lines or addresses."""

from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.columns import I64, U8, U32, StackProfile, empty_symbols
from ingest.profiles.stacks.projection import project_by_name


def profile_of_names(name_offsets: I64, name_bytes: U8, node_names: U32, parents: U32, values: I64) -> StackProfile:
    """Convert a tree of function names to a profile, merging siblings that have the same name.

    Duplicate names are allowed. ``name_offsets`` (int64[F+1]) indexes ``name_bytes``, which is valid UTF-8. The other
    arrays have one entry per node, with the root first and parents before their children. The name of the root is
    ignored.
    """
    tree = tree_of_names(name_offsets, name_bytes, node_names, parents, values)
    return project_by_name(tree.symbols, tree.node_self)


def tree_of_names(name_offsets: I64, name_bytes: U8, node_names: U32, parents: U32, values: I64) -> StackProfile:
    """Like :func:`profile_of_names`, but leaves siblings with the same name for a later merge to combine."""
    count = len(name_offsets) - 1
    numbers = np.arange(count, dtype=np.uint32)
    zeros = np.zeros(count, np.uint32)
    node_location = node_names.astype(np.uint32)
    node_location[0] = 0
    symbols = replace(
        empty_symbols(),
        string_offsets=np.concatenate((np.zeros(1, np.int64), name_offsets)),
        string_bytes=name_bytes,
        function_name=numbers + np.uint32(1),
        function_system_name=zeros,
        function_filename=zeros.copy(),
        function_start_line=np.zeros(count, np.int64),
        location_mapping=zeros.copy(),
        location_address=np.zeros(count, np.uint64),
        location_folded=np.zeros(count, np.uint8),
        location_line_offsets=np.arange(count + 1, dtype=np.int64),
        line_function=numbers,
        line_number=np.zeros(count, np.int64),
        node_parent=parents,
        node_location=node_location,
    )
    return StackProfile(symbols, values)
