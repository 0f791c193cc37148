"""Decides which frames of a stack are the user's lines."""

from __future__ import annotations

from functools import lru_cache
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import Frame, Stack
from phlareweb.common.profiles.call_sites import CallSite, is_dispatcher, is_own_file

_MAX_CACHED_STACKS = 20_000

#: Lines of code, outermost first.
LinePath = tuple[CallSite, ...]


class OwnCode(NamedTuple):
    """The installed packages that count as the user's code."""

    packages: tuple[str, ...] = ()
    #: The package behind the command, such as pylint. It counts only on stacks without other code of the user, because
    #: a tool may just as well be there to run that code.
    command_package: str = ""

    def packages_of(self, stack: Stack) -> tuple[str, ...]:
        """Return the packages that count on one stack."""
        if not self.command_package or own_lines(stack, self.packages):
            return self.packages
        return (*self.packages, self.command_package)

    def lines(self, stack: Stack) -> LinePath:
        """Return the user's lines on a stack."""
        return own_lines(stack, self.packages) or own_lines(stack, (*self.packages, self.command_package))


@lru_cache(maxsize=_MAX_CACHED_STACKS)  # the program's exit waits for several passes over all stacks
def own_lines(stack: Stack, packages: tuple[str, ...]) -> LinePath:
    """Return the application's lines, by the rule of ``site_nodes.nearest_own``. A comprehension is in its line."""
    lines: list[CallSite] = []
    for frame in stack:
        ends_search, line = _classified(frame, packages)
        if ends_search:
            break
        if line is not None and (not lines or lines[-1] != line):
            lines.append(line)
    return tuple(reversed(lines))


@lru_cache(maxsize=16_384)
def _classified(frame: Frame, packages: tuple[str, ...]) -> tuple[bool, CallSite | None]:
    """Return whether a frame is a dispatcher, and its line if that is the application's."""
    function, file, _ = frame
    return is_dispatcher(file, function), CallSite(*frame).statement if is_own_file(file, packages) else None
