"""Finds the stacks that a query selects by call site and by frame filter."""

from collections.abc import Iterable

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.frame_filter import FrameFilter
from ingest.profiles.sample_filter import SampleFilter
from ingest.profiles.stacks.columns import Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below
from ingest.profiles.stacks.projection import below_call_site_nodes, string_contents
from ingest.profiles.stacks.symbols import writable


def selected_nodes(symbols: Symbols, choice: SampleFilter) -> NDArray[np.bool_]:
    """Return bool[N]: whether the stack that ends in a node satisfies the call site and the frame filter."""
    selected = np.ones(len(symbols.node_parent), np.bool_)
    if choice.call_site:
        selected &= below_call_site_nodes(symbols, choice.call_site)
    if choice.frame_filter is not None:
        selected &= _filtered_nodes(symbols, choice.frame_filter)
    return selected


def _filtered_nodes(symbols: Symbols, frame_filter: FrameFilter) -> NDArray[np.bool_]:
    """Return bool[N]: whether a node's stack passes the filter.

    Inlined functions count as frames. As in Pyroscope, a sample with an empty stack never passes.
    """
    symbols = writable(symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    names = string_contents(symbols, symbols.function_name)
    location_of_line = np.repeat(np.arange(len(symbols.location_mapping)), np.diff(symbols.location_line_offsets))

    def through(functions: Iterable[object]) -> NDArray[np.bool_]:
        locations = np.zeros(len(symbols.location_mapping), np.bool_)
        locations[location_of_line[np.fromiter(map(bool, functions), np.bool_)[symbols.line_function]]] = True
        nodes: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, locations)
        return nodes

    excluded = frame_filter.excluded
    selected = ~through(any(test(name) for test in excluded) for name in names)
    for test in frame_filter.included:
        selected &= through(map(test, names))
    selected[0] = False
    return selected
