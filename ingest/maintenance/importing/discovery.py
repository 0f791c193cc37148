"""Finds the import sources at a path: a file, a block, or a folder of blocks."""

import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from ingest.maintenance.importing.openmetrics import OpenMetricsFile
from ingest.maintenance.importing.source import ImportSource, UnreadableSourceError
from ingest.maintenance.importing.tsdb_block import DELETION_MARK, META, TsdbBlock

_ULID: Final = re.compile(r"[0-9A-HJKMNP-TV-Z]{26}")


@dataclass(slots=True)
class DiscoveredSources:
    """The sources that were found, with messages about skipped and unreadable paths."""

    sources: list[ImportSource] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)  #: paths that were skipped deliberately
    faults: list[str] = field(default_factory=list)

    def add(self, path: Path) -> None:
        """Add the sources at ``path``. Errors are appended to ``faults``."""
        try:
            if path.is_file():
                self.sources.append(OpenMetricsFile(path))
            elif (path / META).exists() or _ULID.fullmatch(path.name):
                self._add_block(path)
            else:
                self._add_folder(path)
        except UnreadableSourceError as error:
            self.faults.append(str(error))
        except OSError as error:
            self.faults.append(f"{error.filename or path}: {error.strerror}")

    def _add_block(self, folder: Path) -> None:
        marks = (folder / DELETION_MARK, folder.parent / "markers" / f"{folder.name}-{DELETION_MARK}")
        if any(mark.exists() for mark in marks) or (block := TsdbBlock(folder)).is_deletable:
            self.notes.append(f"{folder}: skipped, it is marked for deletion")
        elif block.is_downsampled:
            self.notes.append(f"{folder}: skipped, it is downsampled and has no raw samples")
        else:
            self.sources.append(block)

    def _add_folder(self, folder: Path) -> None:
        blocks = _blocks_in(folder)
        for block in blocks:
            self.add(block)
        if (folder / "wal").is_dir():
            self.notes.append(
                f"{folder / 'wal'}: not imported. The WAL holds the last two or three hours of samples; to "
                "include them, import a Prometheus snapshot"
            )
        if not blocks:
            below = [path for path in sorted([*folder.glob("*/"), *folder.glob("snapshots/*/")]) if _blocks_in(path)]
            # Do not recurse: that could import several tenants of a bucket into one.
            hint = f"; specify one of the subfolders that have blocks, such as {below[0]}" if below else ""
            raise UnreadableSourceError(f"{folder} has no TSDB blocks{hint}")


def _blocks_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.iterdir() if _ULID.fullmatch(path.name) and path.is_dir())
