"""Answers of sources get the names of native code, which sources do not know."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Protocol

import numpy as np

from ingest.profiles.sample_choice import EVERY_SAMPLE, SampleChoice
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.native_frames import name_frames_of_locations, name_frames_of_names
from ingest.profiles.stacks.places import Frame, Place
from ingest.profiles.stacks.projection import prune
from ingest.profiles.stacks.stack_selection import selected_nodes
from ingest.querier.types import Selection, Unavailable


class NativeNames(Protocol):
    """Finds the functions at addresses in binaries. Its methods raise Unavailable when that is not possible now."""

    def has_any(self, tenants: Sequence[str]) -> bool:
        """Return whether there are names for any binary of these tenants."""

    def frames(self, tenants: Sequence[str], places: Sequence[Place]) -> Sequence[Sequence[Frame]]:
        """Return the frames at each place, the innermost first; none where nothing is known."""


@dataclass(frozen=True, slots=True)
class Naming:
    """Names the functions of one answer: ``choice`` is the request to the sources, :meth:`put_in` does the rest."""

    names: NativeNames
    tenants: tuple[str, ...]
    choice: SampleChoice
    stacks: SampleChoice  #: selected here, because it may name functions that sources know only as addresses

    @classmethod
    def of(cls, sel: Selection, names: NativeNames) -> Naming:
        """Return the naming for the answer to a selection."""
        choice = replace(sel.choice, keep_places=True)
        try:
            is_chosen_here = choice.picks_stacks and not choice.changes_stacks and names.has_any(sel.tenants)
        except Unavailable:
            is_chosen_here = False
        if not is_chosen_here:
            return cls(names, sel.tenants, choice, EVERY_SAMPLE)
        stacks = SampleChoice(call_site=choice.call_site, frame_filter=choice.frame_filter)
        return cls(names, sel.tenants, replace(choice, call_site=(), frame_filter=None), stacks)

    def put_in(self, profile: StackProfile, by_name: bool) -> StackProfile:
        """Return the merged answer of the sources with all names."""
        name = name_frames_of_names if by_name else name_frames_of_locations
        named = name(profile, self._frames)
        if not self.stacks.picks_stacks:
            return named
        return prune(named.symbols, np.where(selected_nodes(named.symbols, self.stacks), named.node_self, 0))

    def _frames(self, places: Sequence[Place]) -> Sequence[Sequence[Frame]]:
        try:
            return self.names.frames(self.tenants, places)
        except Unavailable:  # an address is better than no answer
            return [() for _ in places]
