"""Reduces profiles for Go's profile-guided optimisation (PGO) to the frames nearest the leaf.

The compiler only uses caller-callee pairs, so a few frames per stack are enough, and thousands of distinct stacks
collapse into a few.
"""

from dataclasses import replace

import numpy as np

from ingest.profiles.stacks.columns import StackProfile, Symbols
from ingest.profiles.stacks.pgo_kernels import cut_to_leaves
from ingest.profiles.stacks.projection import prune
from ingest.profiles.stacks.symbol_kernels import add_values
from ingest.profiles.stacks.symbols import SymbolStore, writable


def nearest_the_leaf(profile: StackProfile, keep_locations: int, aggregate_callees: bool) -> StackProfile:
    """Truncate each stack to the locations nearest its leaf, and merge equal stacks.

    ``keep_locations`` is the number of locations to retain; a value below 1 disables truncation.

    If ``aggregate_callees`` is set, the line number of the leaf's innermost function is set to 0, so that samples that
    differ only in that line are merged. The total is unchanged.
    """
    symbols = writable(profile.symbols)
    values = np.require(profile.node_self, np.int64, ["C", "W"])
    shift = len(symbols.location_mapping) if aggregate_callees else 0
    parents, locations, sums = cut_to_leaves(symbols.node_parent, symbols.node_location, values, keep_locations, shift)
    if aggregate_callees:
        symbols = _with_leaves(symbols)
    cut = prune(replace(symbols, node_parent=parents, node_location=locations), sums)
    # Locations that differed only in their line are now duplicates. Interning merges them.
    store = SymbolStore(like=cut.symbols)
    node_map = store.merge(cut.symbols)
    merged = np.zeros(store.counts.nodes, np.int64)
    add_values(merged, node_map, cut.node_self)
    return StackProfile(store.columns(), merged)


def _with_leaves(symbols: Symbols) -> Symbols:
    """Return the symbols with a copy of every location appended. The first line of each copy has line number 0."""
    numbers = symbols.line_number.copy()
    offsets = symbols.location_line_offsets
    numbers[offsets[:-1][np.diff(offsets) > 0]] = 0
    return replace(
        symbols,
        location_mapping=np.tile(symbols.location_mapping, 2),
        location_address=np.tile(symbols.location_address, 2),
        location_folded=np.tile(symbols.location_folded, 2),
        location_line_offsets=np.concatenate((offsets, offsets[1:] + offsets[-1])),
        line_function=np.tile(symbols.line_function, 2),
        line_number=np.concatenate((symbols.line_number, numbers)),
    )
