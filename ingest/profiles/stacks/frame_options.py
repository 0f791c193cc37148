"""Hides, focuses on or groups the frames of a profile by their library or file.

These operations need a profile that still has its source locations. Once functions are merged by name, a library's
``run`` function cannot be distinguished from the program's ``run`` function.
"""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from enum import StrEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from ingest.profiles.libraries import UNKNOWN_NAME, language_and_name, library_of
from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from ingest.profiles.stacks.frame_names import with_named_frames
from ingest.profiles.stacks.line_kernels import at_or_below
from ingest.profiles.stacks.projection import below_call_site_nodes, project_by_name, prune, string_contents
from ingest.profiles.stacks.site_nodes import nearest_own, own_packages
from ingest.profiles.stacks.symbols import writable
from phlareweb.common.profiles.call_sites import is_own_file

#: The temporary name of hidden functions until they are removed. The name is invalid UTF-8, so it cannot clash with a
#: real function.
_HIDDEN: Final = b"\xff"
#: The only frame of the stacks that have no application code.
_LIBRARIES: Final = b"[framework and libraries]"


class OriginKind(StrEnum):
    """Whether functions are attributed to their library or their file."""

    LIBRARY = "library"
    FILE = "file"


Origin = tuple[OriginKind, str]


@dataclass(frozen=True, slots=True)
class FrameOptions:
    """Which frames to hide, focus on or group. An empty field has no effect."""

    hidden: frozenset[Origin] = frozenset()  #: frames from these origins are merged into their callers
    #: select only stacks with a frame from one of these origins, even if that frame is hidden
    focused: frozenset[Origin] = frozenset()
    #: name frames after their origin, and merge consecutive frames with the same origin
    grouped_by: OriginKind | None = None
    #: merge library frames into the application code that called them; no effect on a profile without such code
    own_only: bool = False


EVERY_FRAME: Final = FrameOptions()


def chosen_frames(profile: StackProfile, choice: FrameOptions, call_site: Sequence[str] = ()) -> StackProfile:
    """Apply frame options to a profile that still has its locations. The result is merged by function name.

    ``call_site`` refers to the frame names of the result.
    """
    symbols = writable(profile.symbols)
    symbols = with_named_frames(symbols, np.ones(len(symbols.location_mapping), np.bool_))
    origins = _origins(symbols)
    values = profile.node_self
    if choice.focused:
        values = np.where(_nodes_through(symbols, _are_of(origins, choice.focused)), values, 0)
    if choice.grouped_by is None:
        names = string_contents(symbols, symbols.function_name)
    else:
        names = [name.encode() for name in origins[choice.grouped_by]]
    if choice.own_only:
        symbols, values, names = _own_frames(symbols, values, names)
    for function in np.flatnonzero(_are_of(origins, choice.hidden)).tolist():
        names[function] = _HIDDEN
    result = project_by_name(_renamed(symbols, names), values)
    left = string_contents(result.symbols, result.symbols.function_name)
    if _HIDDEN in left:
        result = _merged_into_callers(result, result.symbols.node_location == left.index(_HIDDEN))
    if choice.grouped_by is not None:
        name, parent = result.symbols.node_location, result.symbols.node_parent
        result = _merged_into_callers(result, (name == name[parent]) & (parent != 0))
    if not call_site:
        return result
    return prune(result.symbols, np.where(below_call_site_nodes(result.symbols, call_site), result.node_self, 0))


def _own_frames(symbols: Symbols, values: I64, names: list[bytes]) -> tuple[Symbols, I64, list[bytes]]:
    """Move each value to its nearest application code, and hide the names of all other functions.

    Values without application code move to a new frame below the root, whose name is appended to ``names``.
    """
    own = nearest_own(symbols)
    if not values[own > 0].any():
        return symbols, values, names
    moved = np.zeros(symbols.node_count + 1, np.int64)
    np.add.at(moved, np.where(own > 0, own, symbols.node_count), values)
    files, packages = symbols.function_filename.tolist(), own_packages(symbols)
    own_files = {file for file in set(files) if is_own_file(symbols.string(file), packages)}
    names = [name if file in own_files else _HIDDEN for name, file in zip(names, files, strict=True)]
    return _with_root_frame(symbols), moved, [*names, _LIBRARIES]


def _with_root_frame(symbols: Symbols) -> Symbols:
    """Append a function without a name, and a line, a location and a child of the root for it."""
    tables = ("function_", "location_", "line_", "node_")
    last = {column_field.name: 0 for column_field in fields(symbols) if column_field.name.startswith(tables)} | {
        "line_function": len(symbols.function_name),
        "location_line_offsets": len(symbols.line_function) + 1,
        "node_location": len(symbols.location_mapping),
    }
    columns = {name: getattr(symbols, name) for name in last}
    return replace(
        symbols, **{name: np.append(column, column.dtype.type(last[name])) for name, column in columns.items()}
    )


def _origins(symbols: Symbols) -> dict[OriginKind, list[str]]:
    """Return the library and the file of each function."""
    strings = symbols.strings()
    binary = np.zeros(len(symbols.function_name), np.uint32)
    of_location = symbols.mapping_filename[symbols.location_mapping]
    binary[symbols.line_function] = np.repeat(of_location, np.diff(symbols.location_line_offsets))
    columns = (symbols.function_name, symbols.function_filename, binary)
    functions = list(zip(*([strings[at] for at in column.tolist()] for column in columns), strict=True))
    return {
        OriginKind.LIBRARY: [language_and_name(library_of(*function))[1] for function in functions],
        OriginKind.FILE: [file or binary or UNKNOWN_NAME for _, file, binary in functions],
    }


def _are_of(origins: dict[OriginKind, list[str]], wanted: frozenset[Origin]) -> NDArray[np.bool_]:
    """Return bool[F]: whether each function comes from one of the ``wanted`` origins."""
    each = [[(kind, name) in wanted for name in names] for kind, names in origins.items()]
    return np.asarray(np.array(each, np.bool_).any(axis=0))


def _nodes_through(symbols: Symbols, functions: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return a bool[N] mask of the nodes whose stack contains any of the given functions."""
    location_of_line = np.repeat(np.arange(len(symbols.location_mapping)), np.diff(symbols.location_line_offsets))
    is_wanted = np.zeros(len(symbols.location_mapping), np.bool_)
    is_wanted[location_of_line[functions[symbols.line_function]]] = True
    found: NDArray[np.bool_] = at_or_below(symbols.node_parent, symbols.node_location, is_wanted)
    return found


def _renamed(symbols: Symbols, names: list[bytes]) -> Symbols:
    """Return the symbols with the function names replaced by ``names``."""
    ends = symbols.string_offsets[-1] + np.cumsum([len(name) for name in names], dtype=np.int64)
    return replace(
        symbols,
        string_offsets=np.concatenate((symbols.string_offsets, ends)),
        string_bytes=np.concatenate((symbols.string_bytes, np.frombuffer(b"".join(names), np.uint8))),
        function_name=np.arange(symbols.string_count, symbols.string_count + len(names), dtype=np.uint32),
    )


def _merged_into_callers(profile: StackProfile, gone: NDArray[np.bool_]) -> StackProfile:
    """Remove the nodes marked in ``gone``. The value and the children of a removed node move to its parent.

    The profile must already be merged by function name.
    """
    parent = profile.symbols.node_parent
    heir = np.where(gone, parent, np.arange(len(parent), dtype=np.uint32))
    while not np.array_equal(further := heir[heir], heir):  # pointer jumping: each iteration doubles the distance
        heir = further
    values = np.zeros(len(parent), np.int64)
    np.add.at(values, heir, profile.node_self)
    return project_by_name(replace(profile.symbols, node_parent=heir[parent]), values)
