"""Finds the packages whose versions differ between two releases.

The profiler sends one frame per package. Its function is the distribution and its version, as in ``fastapi 0.113.0``,
and its file is the package's folder.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

import numpy as np

from ingest.profiles.stacks.columns import StackProfile
from ingest.profiles.stacks.site_nodes import node_sites
from ingest.text.chat_text import Escape
from phlareweb.common.profiles.call_sites import CallSite

#: The name under which the profiler lists itself, see :mod:`.profilers`.
PROFILER: Final = "[profiler]"
#: The maximum number of upgrades in one sentence, and of the versions of one package on one side.
_MAX_LISTED: Final = 10
_MAX_VERSIONS: Final = 3


class Upgrade(NamedTuple):
    """A distribution, or Python itself, that both sides import in different versions. It may be a downgrade."""

    package: str
    before: str
    after: str
    paths: tuple[str, ...] = ()  #: of its packages and modules on the right side
    foreign_paths: tuple[str, ...] = ()  #: the folders below ``paths`` that other parts of a namespace occupy

    @property
    def title(self) -> str:
        """Such as ``fastapi 0.112.4 → 0.113.0``. It comes from profile data and is not escaped."""
        return f"{self.package} {self.before} → {self.after}"

    def contains(self, file: str) -> bool:
        """Return whether a file of the right side belongs to the package."""
        return _is_below(file, self.paths) and not _is_below(file, self.foreign_paths)


def upgrades_between(left: StackProfile, right: StackProfile) -> tuple[Upgrade, ...]:
    """Compare two profiles of the type ``PACKAGES``. A package that only one side imported is left out."""
    before, after = frames_by_package(left), frames_by_package(right)
    all_paths = {frame.file for frames in after.values() for frame in frames}
    upgrades = []
    for package in sorted((before.keys() & after.keys()) - {PROFILER}):
        old, new = ({frame.function.partition(" ")[2] for frame in side[package]} for side in (before, after))
        if old != new:  # a range that includes a deployment has both versions
            paths = sorted({frame.file for frame in after[package]} - {""})
            foreign = sorted(path for path in all_paths.difference(paths) if _is_below(path, paths))
            upgrades.append(
                Upgrade(
                    package, _join_versions(old - new or old), _join_versions(new - old or new), (*paths,), (*foreign,)
                )
            )
    return tuple(upgrades)


def upgrade_of(file: str, upgrades: Iterable[Upgrade]) -> Upgrade | None:
    """Return the upgrade that replaced a file of the right side, if any."""
    return next((upgrade for upgrade in upgrades if upgrade.contains(file)), None)


def upgrade_lead(upgrade: Upgrade | None, escape: Escape) -> str:
    """Return the beginning of a sentence that blames an upgrade, or an empty string for None."""
    return f"{escape(upgrade.title)}: " if upgrade else ""


def describe_upgrades(upgrades: Sequence[Upgrade], escape: Escape = str) -> str:
    """List the upgrades in a sentence, or return an empty string if there are none."""
    more = f" and {len(upgrades) - _MAX_LISTED} more" if upgrades[_MAX_LISTED:] else ""
    titles = ", ".join(escape(upgrade.title) for upgrade in upgrades[:_MAX_LISTED])
    return titles and f"Changed versions: {titles}{more}."


def frames_by_package(profile: StackProfile) -> dict[str, list[CallSite]]:
    """Group the frames of a profile of the type ``PACKAGES`` by distribution."""
    frames: dict[str, list[CallSite]] = defaultdict(list)
    for frame in node_sites(profile.symbols, np.flatnonzero(profile.node_self)):
        frames[frame.function.partition(" ")[0]].append(frame)
    return frames


def _join_versions(versions: set[str]) -> str:
    return " / ".join(sorted(versions)[:_MAX_VERSIONS]) + " / …" * (len(versions) > _MAX_VERSIONS)


def _is_below(file: str, paths: Iterable[str]) -> bool:
    return any(file.startswith((f"{path}/", f"{path}.")) for path in paths)
