"""Values of a function by source line."""

from collections.abc import Hashable, Sequence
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
    """The self and total value of one source line. The total includes the functions called from that line."""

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


class FunctionFrames:
    """The distinct frames of one function in a profile.

    ``profile`` must still have its locations; it must not be merged by function name.
    """

    def __init__(self, profile: StackProfile, name: str) -> None:
        symbols = writable(profile.symbols)
        self.symbols = symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
        self._values = np.require(profile.node_self, np.int64, ["C", "W"])
        self._totals = node_totals(symbols.node_parent, self._values)
        self._lines = np.flatnonzero(_is_named(symbols, name.encode())[symbols.line_function])
        self.functions: list[int] = symbols.line_function[self._lines].tolist()  #: per frame, an index into `symbols`
        self.line_numbers: list[int] = np.maximum(symbols.line_number[self._lines], 0).tolist()  #: per frame

    def sums[Key: Hashable](self, keys: Sequence[Key]) -> dict[Key, tuple[int, int]]:
        """Return the self and total value of each key. ``keys`` has one key per frame.

        Keys with a zero total are omitted. A stack counts once towards a key's total, even if the stack is recursive.
        """
        symbols = self.symbols
        numbers = {key: number for number, key in enumerate(dict.fromkeys(keys))}
        line_keys = np.full(len(symbols.line_function), -1, np.int64)
        line_keys[self._lines] = [numbers[key] for key in keys]
        selves, totals = sum_by_line(
            symbols.node_parent, symbols.node_location, self._values, self._totals, symbols.location_line_offsets,
            line_keys, len(numbers),
        )  # fmt: skip
        return {key: (int(selves[number]), int(totals[number])) for key, number in numbers.items() if totals[number]}


def lines_of_function(profile: StackProfile, name: str, most: int) -> FunctionLines:
    """Return a function's source lines with the largest totals. ``most`` is the maximum number of lines."""
    frames = FunctionFrames(profile, name)
    files = {
        function: frames.symbols.string(frames.symbols.function_filename[function])
        for function in set(frames.functions)
    }
    sums = frames.sums(
        [(files[function], line) for function, line in zip(frames.functions, frames.line_numbers, strict=True)]
    )
    largest = sorted(sums, key=lambda key: (-sums[key][1], key))[:most]
    self_value, total_value = frames.sums([name] * len(frames.functions)).get(name, (0, 0))
    lines = tuple(SourceLine(*key, *sums[key]) for key in sorted(largest))
    return FunctionLines(self_value, total_value, int(profile.node_self.sum()), lines)


def nodes_with_function(symbols: Symbols, name: str) -> NDArray[np.bool_]:
    """Return a boolean array that says for each node whether its stack contains a function of this name."""
    symbols = writable(symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    location_of_line = np.repeat(np.arange(len(symbols.location_mapping)), np.diff(symbols.location_line_offsets))
    is_wanted = np.zeros(len(symbols.location_mapping), np.bool_)
    is_wanted[location_of_line[_is_named(symbols, name.encode())[symbols.line_function]]] = True
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, is_wanted)
    return found


def _is_named(symbols: Symbols, name: bytes) -> NDArray[np.bool_]:
    """Return a boolean array that says for each function whether it has this name."""
    starts, ends = symbols.string_offsets[:-1], symbols.string_offsets[1:]
    is_name = ends - starts == len(name)
    for string in np.flatnonzero(is_name).tolist():
        is_name[string] = symbols.string_bytes[starts[string] : ends[string]].tobytes() == name
    named: NDArray[np.bool_] = is_name[symbols.function_name]
    return named
