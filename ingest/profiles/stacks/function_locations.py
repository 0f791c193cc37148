"""Finds the source file and line of functions."""

from typing import Final

import numpy as np

from ingest.profiles.stacks.columns import Symbols
from ingest.profiles.stacks.projection import string_contents

_UNKNOWN: Final = 2**63 - 1


def function_places(symbols: Symbols) -> list[tuple[str, str, int]]:
    """Return (name, file, line) for each function with a known file.

    The line is the function's start line if known, otherwise its lowest sampled line, otherwise 0. If several functions
    share a name, the first function is used.
    """
    first_seen = np.full(len(symbols.function_name), _UNKNOWN, np.int64)
    np.minimum.at(first_seen, symbols.line_function, np.where(symbols.line_number > 0, symbols.line_number, _UNKNOWN))
    lines = np.where(symbols.function_start_line > 0, symbols.function_start_line, first_seen)
    known = np.flatnonzero(symbols.function_filename)
    _, firsts = np.unique(symbols.function_name[known], return_index=True)
    chosen = known[firsts]
    names, files = (
        [text.decode("utf-8", "replace") for text in string_contents(symbols, column[chosen])]
        for column in (symbols.function_name, symbols.function_filename)
    )
    numbers = np.where(lines[chosen] == _UNKNOWN, 0, lines[chosen]).tolist()
    return list(zip(names, files, numbers, strict=True))
