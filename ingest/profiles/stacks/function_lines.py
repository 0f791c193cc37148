"""Values of a function by source line."""

from __future__ import annotations

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.stacks.columns import StackProfile, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below, sum_by_line
from ingest.profiles.stacks.projection_kernels import node_totals
from ingest.profiles.stacks.symbols import writable


@dataclass(frozen=True, slots=True)
class SourceLine:
    """The values of one source line. Its total includes the calls made from that line."""

    file: str  #: as recorded in the profile; empty if unknown
    line: int  #: 0 = unknown
    self_value: int
    total_value: int


@dataclass(frozen=True, slots=True)
class FunctionLines:
    """The values of a function by line. Functions with the same name are merged, as in flame graphs."""

    self_value: int
    total_value: int
    whole: int  #: total of the whole profile
    lines: tuple[SourceLine, ...]  #: sorted by file and line; lines with a zero total are omitted


def lines_of_function(profile: StackProfile, name: str, most: int) -> FunctionLines:
    """Return a function's source lines with the largest totals, at most ``most`` lines.

    ``profile`` must still have its locations; it must not be merged by function name.
    """
    symbols = writable(profile.symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    values = np.require(profile.node_self, np.int64, ["C", "W"])
    lines = np.flatnonzero(_is_named(symbols, name.encode())[symbols.line_function])
    spelled = (symbols.function_filename[symbols.line_function[lines]], np.maximum(symbols.line_number[lines], 0))
    places, place_of_line = np.unique(np.array(spelled, np.int64), axis=1, return_inverse=True)
    line_places = np.full(len(symbols.line_function), -1, np.int64)
    line_places[lines] = place_of_line.ravel()
    count = places.shape[1]
    selves, sums = sum_by_line(
        symbols.node_parent, symbols.node_location, values, node_totals(symbols.node_parent, values),
        symbols.location_line_offsets, line_places, count,
    )  # fmt: skip
    largest = np.argsort(-sums[:count], kind="stable")[:most]
    found = [
        SourceLine(symbols.string(int(places[0, at])), int(places[1, at]), int(selves[at]), int(sums[at]))
        for at in largest.tolist()
        if sums[at]
    ]
    found.sort(key=lambda line: (line.file, line.line))
    return FunctionLines(int(selves[count]), int(sums[count]), int(values.sum()), tuple(found))


def nodes_with_function(symbols: Symbols, name: str) -> NDArray[np.bool_]:
    """Return bool[N]: whether a function of this name is on the stack of a node."""
    symbols = writable(symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    location_of_line = np.repeat(np.arange(len(symbols.location_mapping)), np.diff(symbols.location_line_offsets))
    is_wanted = np.zeros(len(symbols.location_mapping), np.bool_)
    is_wanted[location_of_line[_is_named(symbols, name.encode())[symbols.line_function]]] = True
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, is_wanted)
    return found


def _is_named(symbols: Symbols, name: bytes) -> NDArray[np.bool_]:
    """Return bool[F]: whether each function has this name."""
    starts, ends = symbols.string_offsets[:-1], symbols.string_offsets[1:]
    is_name = ends - starts == len(name)
    for string in np.flatnonzero(is_name).tolist():
        is_name[string] = symbols.string_bytes[starts[string] : ends[string]].tobytes() == name
    named: NDArray[np.bool_] = is_name[symbols.function_name]
    return named
