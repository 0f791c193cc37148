"""Recognizes a function that only took over an import.

A module runs once per process, in whichever function imports it first. All modules' frames are named ``<module>``, so
a comparison of functions by name cannot see that another importer has lost the same work.
"""

from collections import defaultdict

import numpy as np

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.site_nodes import node_sites
from phlareweb.common.profiles.call_sites import MODULE, FunctionKey, function_key


def moved_import_share(function: str, smaller: StackProfile, larger: StackProfile) -> float:
    """Return the share of ``larger`` in modules that ``function`` imports there, and other code in ``smaller``."""
    (_, was_elsewhere), (inside, elsewhere) = (_module_shares(profile, function) for profile in (smaller, larger))
    return sum(min(share, max(was_elsewhere[module] - elsewhere[module], 0)) for module, share in inside.items())


def _module_shares(profile: StackProfile, function: str) -> tuple[dict[FunctionKey, float], dict[FunctionKey, float]]:
    """Return the shares of the outermost modules below a function, and of all modules that are not below it."""
    parents = profile.symbols.node_parent.tolist()
    shares = (profile.node_self / max(int(profile.node_self.sum()), 1)).tolist()
    for node in range(len(parents) - 1, 0, -1):
        shares[parents[node]] += shares[node]
    inside, elsewhere = defaultdict[FunctionKey, float](float), defaultdict[FunctionKey, float](float)
    #: By node, where the modules below it count.
    sums: list[dict[FunctionKey, float] | None] = [elsewhere] * len(parents)
    for node, site in enumerate(node_sites(profile.symbols, np.arange(len(parents)))):
        if (above := sums[parents[node]]) is not None and site.function == MODULE:
            above[function_key(MODULE, site.file)] += shares[node]
        if above is inside and site.function == MODULE:
            sums[node] = None
        else:
            sums[node] = inside if above is elsewhere and site.function == function else above
    return inside, elsewhere
