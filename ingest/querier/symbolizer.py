"""Answers of sources get the names of native code, which sources do not know."""

from __future__ import annotations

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
    """Finds the functions at addresses in binaries. Its methods raise UnavailableError when that is not
    possible now.
    """

    def has_any(self, tenants: Sequence[str]) -> bool:
        """Return whether there are names for any binary of these tenants."""

    def frames(self, tenants: Sequence[str], places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        """Return the frames at each place, the innermost first; none where nothing is known."""


@dataclass(frozen=True, slots=True)
class Symbolizer:
    """Names the functions of one answer: ``choice`` is the request to the sources, :meth:`put_in` does the rest."""

    names: SymbolLookup
    tenants: tuple[str, ...]
    choice: SampleFilter
    stacks: SampleFilter  #: selected here, because it may name functions that sources know only as addresses

    @classmethod
    def of(cls, sel: Selection, names: SymbolLookup) -> Symbolizer:
        """Return the naming for the answer to a selection."""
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
        """Return the merged answer of the sources with all names."""
        name = name_frames_of_names if by_name else name_frames_of_locations
        named = name(profile, self._frames)
        if not self.stacks.picks_stacks:
            return named
        return prune(named.symbols, np.where(selected_nodes(named.symbols, self.stacks), named.node_self, 0))

    def _frames(self, places: Sequence[CodeAddress]) -> Sequence[Sequence[NativeFrame]]:
        try:
            return self.names.frames(self.tenants, places)
        except UnavailableError:  # an address is better than no answer
            return [() for _ in places]
