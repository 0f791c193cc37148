"""Lists the few stacks of a snapshot, each with its line of application code."""

from dataclasses import dataclass
from functools import cache
from typing import Final

import numpy as np

from ingest.insights.process_state.call_notes import CallNotes, split_notes
from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.site_nodes import nearest_own, node_sites
from ingest.profiles.stacks.source_listings import listings_of_function
from phlareweb.common.profiles.call_sites import NO_SITE, CallSite
from phlareweb.common.profiles.process_state import EARLIER_SAMPLE

#: Any sender may use these profile types, so the work per profile is bounded.
_MAX_STACKS: Final = 500


@dataclass(frozen=True, slots=True)
class CodeStack:
    """Where a call or a thread was."""

    frames: tuple[CallSite, ...] = ()  #: innermost first; empty if the call was never sampled
    site: CallSite = NO_SITE  #: the innermost line of application code, or else the innermost frame
    text: str = ""  #: the source text of that line, if it was sent

    @property
    def exception(self) -> str:
        """For the stack of a death: the class of the exception that caused it, or an empty string."""
        return next(
            (frame.function for frame in self.frames[:1] if not frame.file and frame.function.isidentifier()), ""
        )

    @property
    def is_earlier_sample(self) -> bool:
        """For the stack of a crash: whether it is only the last sample, so that its line may be innocent."""
        return bool(self.frames) and self.frames[0].function == EARLIER_SAMPLE

    @property
    def crash_site(self) -> CallSite:
        """For the stack of a crash: the line to blame, or ``NO_SITE``."""
        return NO_SITE if self.is_earlier_sample else self.site

    @property
    def title(self) -> str:
        """The line, as in ``pay (views.py:12)``, or an empty string."""
        return f"{self.site.function} ({self.site.position})" if self.site.position else self.site.function


@dataclass(frozen=True, slots=True)
class CountedStack:
    """A stack, the frame that the profiler put below it, and their value."""

    stack: CodeStack
    leaf: str  #: an age, an ending or the class of an exception
    value: int
    notes: CallNotes = CallNotes()  # noqa: RUF009


def counted_stacks(profile: StackProfile) -> list[CountedStack]:
    """Return the stacks of a profile that still has its locations, the largest first."""
    leaves = np.flatnonzero(profile.node_self[1:]) + 1
    if not len(leaves):
        return []
    symbols, own = profile.symbols, nearest_own(profile.symbols).tolist()
    sites, parents = node_sites(symbols, np.arange(symbols.node_count)), symbols.node_parent.tolist()

    @cache
    def text_of(site: CallSite) -> str:
        listings = listings_of_function(profile, site.function, 0) if site.line else ()
        lines = (line for listing in listings if listing.file == site.file for line in listing.lines)
        return next((line.text.strip() for line in lines if line.line == site.line and line.text), "")

    stacks = []
    for leaf in leaves[np.argsort(-profile.node_self[leaves], kind="stable")][:_MAX_STACKS].tolist():
        frames, node = [], parents[leaf]
        while node > 0:
            frames.append(sites[node])
            node = parents[node]
        frames, notes = split_notes(frames)
        site = sites[own[leaf]] if own[leaf] else next((frame for frame in frames if frame.file), NO_SITE)
        stack = CodeStack(tuple(frames) if site != NO_SITE else (), site, text_of(site))
        stacks.append(CountedStack(stack, sites[leaf].function, int(profile.node_self[leaf]), notes))
    return stacks
