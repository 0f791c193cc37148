"""Writes all files of a block's roll-up."""

from collections.abc import Collection
from pathlib import Path

from ingest.storage.block.reader import Block
from ingest.storage.rollups.calls import calls_writer
from ingest.storage.rollups.costs import write_costs
from ingest.storage.rollups.flamegraphs import flamegraph_writer
from ingest.storage.rollups.functions import function_writer
from ingest.storage.rollups.gauges import GaugeCells
from ingest.storage.rollups.groups import GroupedProfiles, read_batches
from ingest.storage.rollups.schema import CALLS_1H, COSTS, FLAMEGRAPHS_1H, FUNCTIONS_1H


def write_rollup(block: Block, retained: Collection[str], folder: Path) -> dict[str, Path]:
    """Write the files to ``folder``, and return their paths by name. ``retained`` names the labels that they keep.

    Raises BlockDamagedError, or OSError if the disk fails.
    """
    paths = {name: folder / name for name in (FUNCTIONS_1H, FLAMEGRAPHS_1H, COSTS, CALLS_1H)}
    profiles = GroupedProfiles(block, retained)
    gauges = GaugeCells(block, profiles.groups, profiles.series_group)
    # Decoding the samples costs more than summing them, so three files share one pass.
    with (
        function_writer(block, profiles.groups, gauges, paths[FUNCTIONS_1H]) as add_functions,
        flamegraph_writer(block, profiles.groups, gauges, paths[FLAMEGRAPHS_1H]) as add_flamegraphs,
        calls_writer(block, retained, paths[CALLS_1H]) as add_calls,
    ):
        for batch in read_batches(block):
            group, weighted = profiles.groups_of(batch), gauges.weighted(batch)
            add_functions(group, weighted)
            add_flamegraphs(group, weighted)
            add_calls(batch)
    write_costs(block, paths[COSTS])
    return paths
