"""Finds the installed distributions that provide a program's modules, and reports their versions. Runs in the uploader.

``importlib.metadata`` takes longer to import than this takes to run, and a program waits for its last upload.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Hashable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import ProcessMessage
from phlareweb.agent.delivery.source_files import SourceRequest, file_permissions_of
from phlareweb.agent.schemas import PACKAGES

#: The list is sent again after this time, so that any range of a release has it. The server relies on this value.
REPEAT_SECONDS = 600.0
_MAX_DISTRIBUTIONS = 1000
_MAX_RECORD_BYTES = 4 << 20
_MAX_HASHES = 50
_HASHED_MODULE = re.compile(r"\n(\w[^,\n]*\.(?:py|so)),sha256=([\w-]+)")
_METADATA_FOLDER = re.compile(r"([\w.]+)-(\d[\w.+!]*)(?:-py[\d.]+)?\.(?:dist|egg)-info")


class Distribution(NamedTuple):
    """An installed distribution, and one of its packages."""

    name: str  #: normalized, as by a package index
    version: str
    path: str  #: of the package's folder, or of a single module without its suffix


def find_distributions(modules: Collection[str], folders: Sequence[str]) -> Iterator[Distribution]:
    """Yield the distributions of some top-level modules. A module belongs to the first of ``folders`` that has it."""
    missing = set(modules)
    for folder in folders:
        try:
            entries = os.listdir(folder) if missing else []
        except (OSError, ValueError):
            continue
        stems = {entry.partition(".")[0] for entry in entries if entry.endswith((".py", ".so"))}
        # The folder of a console script has scripts that are named after their packages.
        stems |= {entry for entry in missing.intersection(entries) if os.path.isdir(f"{folder}/{entry}")}
        if installed := [match for entry in entries if (match := _METADATA_FOLDER.fullmatch(entry))]:
            yield from _providers(missing & stems, folder, installed)
        # A folder without `__init__.py` is part of a namespace, or no package at all.
        missing -= {module for module in missing & stems if not _is_namespace(f"{folder}/{module}")}


def _providers(modules: set[str], folder: str, installed: Sequence[re.Match[str]]) -> Iterator[Distribution]:
    by_name: dict[str, list[re.Match[str]]] = {}
    for match in installed:
        by_name.setdefault(_normalized(match[1]), []).append(match)
    unmatched = set(modules)
    for module in modules:
        if (name := _normalized(module)) in by_name and not _is_namespace(f"{folder}/{module}"):
            version, listing = _installed_version(folder, by_name[name])
            # A placeholder such as bs4 has the name of a module, but none of its files. Debian removes the listings.
            if version and (not listing or _package_in(listing, module)):
                unmatched.remove(module)
                yield Distribution(name, version, f"{folder}/{module}")
    for name, candidates in by_name.items() if unmatched else ():
        version, listing = _installed_version(folder, candidates)
        for module in unmatched:
            if package := _package_in(listing, module):
                yield Distribution(name, version, f"{folder}/{package}")


def _installed_version(folder: str, candidates: Sequence[re.Match[str]]) -> tuple[str, str]:
    """Return the version and the listing of a distribution, or empty strings if they cannot be known.

    ``pip install --target`` and copied layers leave the metadata of earlier versions behind. The installed version is
    the one whose hashes match the files in which the versions differ.
    """
    listings = {match[2]: _read_listing(f"{folder}/{match[0]}") for match in candidates}
    if len(listings) == 1:
        return listings.popitem()
    hashes = {version: set(_HASHED_MODULE.findall(listing)) for version, listing in listings.items()}
    common = set.intersection(*hashes.values())
    matching = [
        version
        for version, own in hashes.items()
        if own and all(_file_hash(f"{folder}/{path}") == digest for path, digest in sorted(own - common)[:_MAX_HASHES])
    ]
    return (matching[0], listings[matching[0]]) if len(matching) == 1 else ("", "")


def _file_hash(path: str) -> str:
    """Return the hash of a file as ``RECORD`` writes it, or an empty string if it cannot be read."""
    import base64
    import hashlib  # slow to import, and rarely needed

    with suppress(OSError):
        if os.path.isfile(path):
            with open(path, "rb") as file:
                return base64.urlsafe_b64encode(hashlib.file_digest(file, "sha256").digest()).decode().rstrip("=")
    return ""


def _read_listing(metadata: str) -> str:
    """Return the files of a distribution or else its top-level modules, each after a line break."""
    for path in (f"{metadata}/RECORD", f"{metadata}/top_level.txt"):
        with suppress(OSError):
            if os.path.isfile(path):
                with open(path, "rb") as file:
                    return f"\n{os.fsdecode(file.read(_MAX_RECORD_BYTES))}\n"
    return ""


def _package_in(listing: str, module: str) -> str:
    """Return a distribution's part of a module, such as ``google/protobuf``, or an empty string if it has none."""
    if f"\n{module}" not in listing:
        return ""
    files = re.findall(rf"\n({re.escape(module)}/[^,\n]*\.(?:py|so)),", listing)
    if files:
        return os.path.commonpath(files).removesuffix("/__init__.py").removesuffix(".py")
    return module if re.search(rf"\n{re.escape(module)}(?:\n|\.(?:py|[\w.-]*so),)", listing) else ""


def _is_namespace(path: str) -> bool:
    return os.path.isdir(path) and not os.path.exists(f"{path}/__init__.py")


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


@dataclass(slots=True)
class _Inventory:
    versions: dict[tuple[str, str], str] = field(default_factory=dict)  #: by name and path
    due: float = 0.0  #: the monotonic time from which it is sent


class PackageInventories:
    """The distributions that the processes of each service and release have imported, and their profiler.

    Files are read only when a module is imported, because the environment may be upgraded while a program runs.
    """

    def __init__(self) -> None:
        self._inventories: dict[Hashable, _Inventory] = {}

    def add(self, sender: ProcessMessage, source: SourceRequest, imports: ProcessProfile) -> None:
        """Add the distributions of a profile of ``schemas.IMPORTS``."""
        inventory = self._inventories.setdefault(_release_of(sender), _Inventory())
        by_environment: dict[tuple[tuple[str, str], ...], set[str]] = {}
        for stack, labels in imports.samples:
            by_environment.setdefault(labels, set()).update(module for module, _, _ in stack)
        versions = inventory.versions | {("[profiler]", ""): sender.profiler}
        for ((_, python), *folders), modules in by_environment.items():
            versions["Python", ""] = python
            with suppress(OSError), file_permissions_of(source.uid, source.gid):
                for name, version, path in find_distributions(modules, [folder for _, folder in folders]):
                    if (name, path) in versions or len(versions) < _MAX_DISTRIBUTIONS:
                        versions[name, path] = version
        if versions != inventory.versions:
            inventory.versions, inventory.due = versions, 0.0

    def due_profiles(self, sender: ProcessMessage, beside: ProcessProfile, now: float) -> list[ProcessProfile]:
        """Return the profile of a process's release, with the times of ``beside``, if it is due to be sent."""
        inventory = self._inventories.get(_release_of(sender))
        if inventory is None or now < inventory.due:
            return []
        inventory.due = now + REPEAT_SECONDS
        frames = [(f"{name} {version}", path, 0) for (name, path), version in inventory.versions.items()]
        return [beside._replace(schema=PACKAGES, samples={((frame,), ()): [1] for frame in frames})]


def _release_of(message: ProcessMessage) -> Hashable:
    return message.destination, message.service, message.labels, message.detected_release
