"""Attributes each stack to its innermost line of application code, because developers can change that line."""

from collections import Counter
from typing import Final

import numpy as np

from ingest.profiles.stacks.columns import I64, StackProfile, Symbols
from phlareweb.common.profiles.call_sites import INSTALLED_PACKAGE, NO_SITE, CallSite, is_dispatcher, is_own_file

#: The mapping in which the Python profiler sends the locations of an application that is itself installed.
APPLICATION_MAPPING: Final = "[application]"


def own_packages(symbols: Symbols) -> frozenset[str]:
    """Return the installed packages that the profiler marked as the application."""
    is_marked = np.array(
        [symbols.string(filename) == APPLICATION_MAPPING for filename in symbols.mapping_filename], np.bool_
    )
    if not is_marked.any():
        return frozenset()
    lines = np.repeat(is_marked[symbols.location_mapping], np.diff(symbols.location_line_offsets))
    files = map(symbols.string, np.unique(symbols.function_filename[symbols.line_function[lines]]))
    return frozenset(found[1] for file in files if (found := INSTALLED_PACKAGE.match(file)))


def nearest_own(symbols: Symbols, more_packages: frozenset[str] = frozenset()) -> I64:
    """Return, for each node, the innermost node of its stack that is application code, or 0 if there is none.

    The search ends at a dispatcher, so middleware is charged for its own work but not for the request that it passes
    on. ``symbols`` must still have locations; they must not be merged by function name. ``more_packages`` count as
    application code although this profile does not mark them.
    """
    return nearest_boundaries(symbols, more_packages)[0]


def nearest_boundaries(symbols: Symbols, more_packages: frozenset[str] = frozenset()) -> tuple[I64, I64]:
    """Return :func:`nearest_own`, and for each node the application code, dispatcher or root that ended its search."""
    strings, packages = symbols.strings(), own_packages(symbols) | more_packages
    files = {at: strings[at].replace("\\", "/") for at in set(symbols.function_filename.tolist())}
    own_files = [at for at, file in files.items() if is_own_file(file, packages)]
    pairs = zip(symbols.function_filename.tolist(), symbols.function_name.tolist(), strict=True)
    dispatches = np.array([is_dispatcher(files[file], strings[name]) for file, name in pairs], bool)
    nodes = np.flatnonzero(np.diff(symbols.location_line_offsets)[symbols.node_location[1:]]) + 1
    functions = symbols.line_function[symbols.location_line_offsets[symbols.node_location[nodes]]]
    own = nodes[np.isin(symbols.function_filename, own_files)[functions]]
    target = symbols.node_parent.astype(np.int64)
    dispatchers = nodes[dispatches[functions]]
    target[own], target[dispatchers], target[0] = own, dispatchers, 0
    boundaries, own_node = _roots(target), np.zeros_like(target)
    own_node[own], own_node[dispatchers] = own, 0
    return own_node[boundaries], boundaries


def node_sites(symbols: Symbols, nodes: I64) -> list[CallSite]:
    """Return the innermost line of each node, or :data:`NO_SITE` for the root and for frames without symbols."""
    offsets = symbols.location_line_offsets
    node_locations = np.where(nodes > 0, symbols.node_location[nodes].astype(np.int64), -1)
    locations = np.unique(node_locations[nodes > 0])
    locations = locations[offsets[locations] < offsets[locations + 1]]
    lines = offsets[locations]
    functions = symbols.line_function[lines]
    names = symbols.strings_at(symbols.function_name[functions])
    files = symbols.strings_at(symbols.function_filename[functions])
    rows = zip(names, files, np.maximum(symbols.line_number[lines], 0).tolist(), strict=True)
    sites = dict(zip(locations.tolist(), map(CallSite._make, rows), strict=True))
    return [sites.get(location, NO_SITE) for location in node_locations.tolist()]


def call_sites(profile: StackProfile) -> Counter[CallSite]:
    """Return the total value of each call site. A stack without application code is attributed to its leaf."""
    leaves = np.flatnonzero(profile.node_self)
    own = nearest_own(profile.symbols)[leaves]
    found: Counter[CallSite] = Counter()
    sites = node_sites(profile.symbols, np.where(own > 0, own, leaves))
    for site, value in zip(sites, profile.node_self[leaves].tolist(), strict=True):
        found[site] += value
    del found[NO_SITE]
    return found


def _roots(target: I64) -> I64:
    """Return, for each node, the node at the end of its chain of ``target`` pointers.

    That final node points to itself.
    """
    while not np.array_equal(further := target[target], target):
        target = further
    return target
