"""The bucket objects in a backup. All generations of the backup share these objects.

``bucket/`` mirrors the bucket as of the last run. ``retired/`` has the objects that only earlier generations need, in
files named by their checksums. A downloaded object is verified in a scratch folder before it replaces the old copy. If
a generation still needs the old copy, that copy is moved to ``retired/`` rather than overwritten. So every generation
stays complete, even if a run is interrupted.
"""

import shutil
import tempfile
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

from ingest.maintenance.backup.checksums import checksum, matches, verify_block
from ingest.operations.identity import JOURNAL_FOLDER
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, QUARANTINE_FILE, BlockMeta
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.check_parquet import verify_parquet
from ingest.storage.files.errors import ObjectNotFoundError
from ingest.storage.sums.manifest import is_sum_block

MIRROR_FOLDER: Final = "bucket"
_RETIRED_FOLDER: Final = "retired"
#: Concurrent transfers. Small objects mostly wait for the object store.
_THREADS: Final = 8
#: Maximum number of passes over the bucket. If blocks are compacted during one pass, the next pass copies the compacted
#: output.
_PASSES: Final = 4

#: Wraps an iterator over the results of a given number of work items, and displays progress.
Progress = Callable[[Iterator[object], int], Iterable[object]]


@dataclass(slots=True)
class ObjectIndex:
    """An index of a backup's objects. Lists the objects that passed verification, and why each of the others failed."""

    checksums: dict[str, str] = field(default_factory=dict)  #: by key
    problems: dict[str, str] = field(default_factory=dict)  #: why the backup lacks a block or an object, by its path
    #: Blocks that are in the backup but are missing or damaged in the bucket, each with a description of the problem.
    only_in_backup: dict[str, str] = field(default_factory=dict)
    has_vanished: bool = False  #: whether objects were deleted from the bucket between listing and copying

    def add(self, other: ObjectIndex) -> None:
        """Merge another index into this one."""
        self.checksums |= other.checksums
        self.problems |= other.problems
        self.only_in_backup |= other.only_in_backup
        self.has_vanished |= other.has_vanished


class ObjectStore:
    """Reads the objects of a backup."""

    def __init__(self, backup: Path) -> None:
        self.mirror = backup / MIRROR_FOLDER
        self.retired = backup / _RETIRED_FOLDER

    def locate(self, checksums: Mapping[str, str], progress: Progress) -> dict[str, Path | None]:
        """Return, for each key, the file in the backup that has the expected checksum, or None if there is no such
        file.
        """

        def find(key: str) -> Path | None:
            candidates = (self.mirror / key, self.retired / checksums[key])
            return next((path for path in candidates if matches(path, checksums[key])), None)

        return dict(zip(checksums, _run(find, list(checksums), progress), strict=True))

    def index_mirror(self, progress: Progress) -> ObjectIndex:
        """Build an index of the backup's bucket mirror. This is needed if the last backup run left no index.

        Each object is verified with the checksums that its file format contains.
        """

        def verify(item: tuple[str, Collection[str]]) -> ObjectIndex:
            folder, names = item
            try:
                if META_FILE in names:
                    return ObjectIndex(_by_key(folder, verify_block(self.mirror / folder)))
                return ObjectIndex(_by_key(folder, {name: checksum(self.mirror / folder / name) for name in names}))
            except (BlockDamagedError, OSError) as error:
                return ObjectIndex(problems={folder: str(error)})

        return _merged(_run(verify, list(_by_folder(LocalBucket(self.mirror).list("")).items()), progress))


class MirrorUpdate:
    """Updates the backup's mirror of the bucket during one backup run. All methods raise BucketError and OSError."""

    def __init__(self, store: ObjectStore, bucket: Bucket, indexes: Sequence[Mapping[str, str]], scratch: Path) -> None:
        """Prepare an update of the mirror.

        ``indexes`` holds the object index of every generation, oldest first. ``scratch`` is a folder within the backup.
        """
        self._store = store
        self._bucket = bucket
        self._scratch = scratch
        self._previous = indexes[-1] if indexes else {}
        self._previous_names = _by_folder(self._previous)
        self._needed = {value for index in indexes for value in index.values()}
        self._verified: dict[str, Mapping[str, str]] = {}  #: blocks verified in earlier passes of this run, by folder

    def copy(self, catalogue: Callable[[], Mapping[str, bool]], progress: Progress) -> ObjectIndex:
        """Copy objects from the bucket to the mirror, and return the index of the new generation.

        An object is copied if it is new, if it has changed, or if the mirror's copy is damaged. ``catalogue`` returns
        the folder of every block that is currently in the catalogue, and whether queries may read that block.
        """
        is_readable = catalogue()
        for _ in range(_PASSES):
            folders = _by_folder(self._bucket.list(""))
            folders.pop(JOURNAL_FOLDER, None)  # a restore rebuilds the whole catalogue
            for folder in filter(is_readable.get, is_readable):
                folders.setdefault(folder, set())
            index = _merged(_run(partial(self._copy_folder, is_readable), list(folders.items()), progress))
            before, is_readable = is_readable, catalogue()
            is_outdated = any(before.get(folder) != is_readable.get(folder) for folder in index.problems)
            if not (index.has_vanished or is_outdated):
                break
        return index

    def prune(self, indexes: Sequence[Mapping[str, str]]) -> None:
        """Make the mirror match the last index in ``indexes``, and delete the objects that no index lists."""
        self._needed = {value for index in indexes for value in index.values()}
        mirror = self._store.mirror
        for key in set(LocalBucket(mirror).list("")).difference(indexes[-1]):
            self._retire(mirror / key)
            with suppress(OSError):  # stop at the first folder that is not empty
                for parent in Path(key).parents[:-1]:
                    (mirror / parent).rmdir()
        for path in self._store.retired.glob("*"):
            if path.name not in self._needed:
                path.unlink()

    def _copy_folder(self, is_readable: Mapping[str, bool], item: tuple[str, Collection[str]]) -> ObjectIndex:
        folder, names = item
        if not (is_readable.get(folder) or META_FILE in names):
            # The files of an unfinished upload or of a quarantined block need not be valid.
            is_block = folder in is_readable or QUARANTINE_FILE in names
            may_be_damaged = is_block or _is_derived(folder, is_readable)
            return _merged(self._copy_object(_key(folder, name), may_be_damaged) for name in names)
        try:
            checksums = self._verified[folder] = self._verified.get(folder) or self._copy_block(folder)
        except ObjectNotFoundError as error:
            if is_readable.get(folder):
                return ObjectIndex(problems={folder: f"{error.key} is not in the bucket"})
            return ObjectIndex(has_vanished=True)
        except BlockDamagedError as error:
            # If the block has no catalogue row, a catalogue rebuild may have omitted the block because of this same
            # damage.
            return ObjectIndex(problems={folder: str(error)} if is_readable.get(folder, True) else {})
        missing = sorted(set(checksums).difference(names)) if is_readable.get(folder) else []
        only_here = {folder: f"{', '.join(missing)} is not in the bucket"} if missing else {}
        return ObjectIndex(_by_key(folder, checksums), only_in_backup=only_here)

    def _copy_block(self, folder: str) -> Mapping[str, str]:
        """Return the checksums of a block's files, downloading the block unless the mirror has a valid copy.

        Raises ObjectNotFoundError and BlockDamagedError.
        """
        target = self._store.mirror / folder
        existing = self._valid_copy(folder)
        # A backup without generations has hard links, which share any damage with the bucket.
        if existing and (target / META_FILE).stat().st_nlink == 1:
            return existing
        with tempfile.TemporaryDirectory(dir=self._scratch) as scratch:
            draft = Path(scratch) / target.name
            draft.mkdir()
            try:
                self._bucket.download(f"{folder}/{META_FILE}", draft / META_FILE)
                for file in BlockMeta.from_json((draft / META_FILE).read_bytes(), draft.name).files:
                    self._bucket.download(f"{folder}/{file.path}", draft / file.path)
                checksums = verify_block(draft)
            except ObjectNotFoundError, BlockDamagedError:
                if existing:
                    return existing
                raise
            for name, value in checksums.items():  # meta.json is moved last
                self._replace(target / name, draft / name, value)
        return checksums

    def _valid_copy(self, folder: str) -> Mapping[str, str]:
        """Return the checksums of the mirror's copy of a block. The result is empty if the copy is missing
        or damaged.
        """
        names = self._previous_names.get(folder, ())
        if META_FILE in names:
            recorded = {name: self._previous[f"{folder}/{name}"] for name in names}
            is_valid = all(matches(self._store.mirror / folder / name, recorded[name]) for name in names)
            return recorded if is_valid else {}
        try:
            return verify_block(self._store.mirror / folder)  # copied by a run that did not finish
        except BlockDamagedError:
            return {}

    def _copy_object(self, key: str, may_be_damaged: bool) -> ObjectIndex:
        """Copy an object that is not part of a complete block.

        A Parquet file is immutable, so an existing copy can be reused. Other objects may have changed, and are always
        downloaded again.
        """
        target, recorded = self._store.mirror / key, self._previous.get(key)
        is_parquet = key.endswith(".parquet")
        has_copy = recorded is not None and matches(target, recorded)
        existing = ObjectIndex({key: recorded}) if has_copy and recorded else None
        with tempfile.TemporaryDirectory(dir=self._scratch) as scratch:
            draft = Path(scratch) / "object"
            try:
                if existing and is_parquet and target.stat().st_nlink == 1 and self._bucket.exists(key):
                    return existing
                self._bucket.download(key, draft)
                if is_parquet and not may_be_damaged:
                    verify_parquet(draft)
            except ObjectNotFoundError:
                return ObjectIndex(has_vanished=True)
            except ValueError as error:
                return existing or ObjectIndex(problems={key: f"{error}; delete the folder of this roll-up"})
            value = checksum(draft)
            self._replace(target, draft, value)
        return ObjectIndex({key: value})

    def _replace(self, target: Path, draft: Path, draft_checksum: str) -> None:
        if target.exists() and not matches(target, draft_checksum):
            self._retire(target)
        elif target.exists() and target.stat().st_nlink == 1:
            return  # the existing copy is already flushed to disk, unlike the draft
        target.parent.mkdir(parents=True, exist_ok=True)
        draft.replace(target)

    def _retire(self, path: Path) -> None:
        """Remove a file from the mirror. If a generation still needs the file's content, move the file to
        ``retired/``.
        """
        try:
            value = checksum(path)
        except OSError:
            value = ""
        if value in self._needed:
            self._store.retired.mkdir(exist_ok=True)
            shutil.move(path, self._store.retired / value)
        else:
            path.unlink()


def upload_objects(files: Mapping[str, Path], bucket: Bucket, progress: Progress) -> None:
    """Upload files to a bucket under their keys.

    The ``meta.json`` files are uploaded last, so that an incomplete block never looks complete.
    """
    metas = [key for key in files if key.endswith(f"/{META_FILE}")]
    for keys in (sorted(set(files).difference(metas)), metas):
        _run(lambda key: bucket.put(key, files[key]), keys, progress)


def _run[Item, Result](work: Callable[[Item], Result], items: Sequence[Item], progress: Progress) -> list[Result]:
    """Call ``work`` for each item in a thread pool, and return the results in the order of the items.

    After an error, the remaining items are not started.
    """
    threads = ThreadPoolExecutor(_THREADS)
    try:
        futures = [threads.submit(work, item) for item in items]
        for _ in progress((future.result() for future in futures), len(futures)):
            pass
        return [future.result() for future in futures]
    finally:
        threads.shutdown(cancel_futures=True)


def _is_derived(folder: str, is_readable: Mapping[str, bool]) -> bool:
    """Return whether a folder can be computed again. A roll-up whose block has expired cannot."""
    tenant, separator, ulid = folder.partition("/rollups/")
    is_rollup_of_block = bool(separator) and f"{tenant}/{ulid}" in is_readable
    return is_rollup_of_block or is_sum_block(folder)


def _merged(parts: Iterable[ObjectIndex]) -> ObjectIndex:
    index = ObjectIndex()
    for part in parts:
        index.add(part)
    return index


def _by_folder(keys: Iterable[str]) -> dict[str, set[str]]:
    names: dict[str, set[str]] = defaultdict(set)
    for key in keys:
        folder, _, name = key.rpartition("/")
        names[folder].add(name)
    return dict(names)


def _by_key(folder: str, checksums: Mapping[str, str]) -> dict[str, str]:
    return {_key(folder, name): value for name, value in checksums.items()}


def _key(folder: str, name: str) -> str:
    return f"{folder}/{name}" if folder else name
