"""Symbolizes native frames in query results. Ingesters and block workers return only the addresses of these frames.

Native code is symbolized at query time, so new debug information applies without rewriting blocks.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

import numpy as np

from ingest.profiles.sample_filter import EVERY_SAMPLE, SampleFilter
from ingest.profiles.stacks.addresses import CodeAddress, NativeFrame
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.native_frames import name_frames_of_locations, name_frames_of_names
from ingest.profiles.stacks.projection import prune
from ingest.profiles.stacks.stack_selection import selected_nodes
from ingest.querier.types import Selection, UnavailableError


class SymbolLookup(Protocol):
    """Resolves addresses in binaries to functions. All methods may raise UnavailableError."""

    def has_any(self, tenants: Sequence[str]) -> bool:
        """Return whether these tenants have symbols for any binary."""

    def frames(self, tenants: Sequence[str], places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        """Return the frames at each address, innermost first. The list is empty for an unknown address."""


@dataclass(frozen=True, slots=True)
class Symbolizer:
    """Symbolizes one query result.

    The caller sends the filter in the ``choice`` attribute to the sources, and passes their merged profile to
    :meth:`put_in`.
    """

    names: SymbolLookup
    tenants: tuple[str, ...]
    choice: SampleFilter
    #: applied after symbolization, because the filter may name functions that the sources know only as addresses
    stacks: SampleFilter

    @classmethod
    def of(cls, sel: Selection, names: SymbolLookup) -> Symbolizer:
        """Return the symbolizer for a selection."""
        choice = replace(sel.choice, keep_places=True)
        try:
            is_chosen_here = choice.picks_stacks and not choice.changes_stacks and names.has_any(sel.tenants)
        except UnavailableError:
            is_chosen_here = False
        if not is_chosen_here:
            return cls(names, sel.tenants, choice, EVERY_SAMPLE)
        stacks = SampleFilter(call_site=choice.call_site, frame_filter=choice.frame_filter)
        return cls(names, sel.tenants, replace(choice, call_site=(), frame_filter=None), stacks)

    def put_in(self, profile: StackProfile, by_name: bool) -> StackProfile:
        """Symbolize the merged profile, then apply the stack filter."""
        name = name_frames_of_names if by_name else name_frames_of_locations
        named = name(profile, self._frames)
        if not self.stacks.picks_stacks:
            return named
        return prune(named.symbols, np.where(selected_nodes(named.symbols, self.stacks), named.node_self, 0))

    def _frames(self, places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        try:
            return self.names.frames(self.tenants, places)
        except UnavailableError:  # show addresses rather than fail the query
            return [() for _ in places]
