"""Builds symbols in which each service has its own contiguous range of stacks, locations and functions."""

from dataclasses import dataclass

import numpy as np

from ingest.profiles.stacks.columns import I64, U32, U64, Symbols
from ingest.profiles.stacks.projection_kernels import gather_lines
from ingest.profiles.stacks.symbols import writable
from ingest.storage.merge.service_kernels import number_by_service, parents_of, place_samples, with_ancestors


@dataclass(frozen=True, slots=True)
class ServiceSymbols:
    """Symbols that are split by service, with a map from the node numbers of the original, shared symbols."""

    symbols: Symbols
    starts: I64  #: int64[services+1], index of each service's first entry in ``members``
    members: U32  #: the shared node for each new node except the root; ascending within a service
    old_nodes: int

    def place(self, service: I64, offsets: I64, node: U32) -> None:
        """Convert the node numbers in ``node`` from the shared symbols to the per-service symbols, in place.

        The samples of row i start at ``offsets[i]``.
        """
        place_samples(service, offsets, node, self.starts, self.members, np.zeros(self.old_nodes, np.uint32))


def by_service(shared: Symbols, keys: U64, services: int) -> ServiceSymbols:
    """Split the symbols ``shared`` into a separate range for each service.

    ``keys`` is a sorted array with the value ``service << 32 | node`` for every node that a service uses.
    """
    shared = writable(shared)
    node_starts = np.searchsorted(keys, np.arange(services + 1, dtype=np.uint64) << np.uint64(32)).astype(np.int64)
    members, starts = with_ancestors(shared.node_parent, node_starts, keys.astype(np.uint32))
    node_parent = parents_of(shared.node_parent, starts, members)
    node_location, locations, location_starts = number_by_service(
        starts, shared.node_location[members], np.zeros(len(shared.location_mapping), np.uint32)
    )
    line_offsets, old_functions, line_numbers = gather_lines(
        shared.location_line_offsets, shared.line_function, shared.line_number, locations
    )
    line_function, functions, _ = number_by_service(
        line_offsets[location_starts], old_functions, np.zeros(len(shared.function_name), np.uint32)
    )
    root = np.zeros(1, np.uint32)
    symbols = Symbols(
        string_offsets=shared.string_offsets,
        string_bytes=shared.string_bytes,
        function_name=shared.function_name[functions],
        function_system_name=shared.function_system_name[functions],
        function_filename=shared.function_filename[functions],
        function_start_line=shared.function_start_line[functions],
        mapping_start=shared.mapping_start,
        mapping_limit=shared.mapping_limit,
        mapping_offset=shared.mapping_offset,
        mapping_filename=shared.mapping_filename,
        mapping_build_id=shared.mapping_build_id,
        mapping_flags=shared.mapping_flags,
        location_mapping=shared.location_mapping[locations],
        location_address=shared.location_address[locations],
        location_folded=shared.location_folded[locations],
        location_line_offsets=line_offsets,
        line_function=line_function,
        line_number=line_numbers,
        node_parent=np.concatenate((root, node_parent)),
        node_location=np.concatenate((root, node_location)),
    )
    return ServiceSymbols(symbols, starts, members, shared.node_count)
