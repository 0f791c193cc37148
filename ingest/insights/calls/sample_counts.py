"""Says whether a line's time rests on too few samples to be relied on."""

from dataclasses import replace
from typing import Final

import numpy as np

from ingest.profiles.stacks.site_nodes import node_sites
from ingest.querier.service import Querier
from ingest.querier.types import Selection
from phlareweb.common.line_costs.costs import MIN_SAMPLES
from phlareweb.common.profiles.call_sites import CallSite
from phlareweb.common.profiles.call_types import CPU_TIME, WALL_TIME

#: The type with the number of stacks that were taken, by the type of their time.
SAMPLE_COUNTS: Final = {
    kind: replace(kind, sample_type="samples", sample_unit="count") for kind in (CPU_TIME, WALL_TIME)
}


def has_few_samples(querier: Querier, sel: Selection, site: CallSite) -> bool:
    """Return whether fewer than ``MIN_SAMPLES`` of the selected stacks pass through a line.

    Returns False for a profile type that is measured exactly, and if the profiler sends no counts. Raises
    QueryRejectedError and UnavailableError.
    """
    if sel.profile_type not in SAMPLE_COUNTS:
        return False
    counts = querier.merge_by_location(replace(sel, profile_type=SAMPLE_COUNTS[sel.profile_type])).value
    is_below = np.array(
        [node_site == site for node_site in node_sites(counts.symbols, np.arange(counts.symbols.node_count))]
    )
    ancestors = counts.symbols.node_parent
    while ancestors.any():  # pointer jumping: each iteration looks twice as far up
        is_below |= is_below[ancestors]
        ancestors = ancestors[ancestors]
    return bool(counts.node_self.any() and counts.node_self[is_below].sum() < MIN_SAMPLES)
