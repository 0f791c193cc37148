"""Compares the bucket with the catalogue, one page of keys at a time.

Both are in use meanwhile. So the page is listed before the rows are read, and each difference is confirmed by a further
request before it is reported or repaired.
"""

import time
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import groupby, islice
from typing import Final

import redis
import structlog
from ulid import ULID

from ingest.adapters.catalogue.bucket_metadata import recover_deletions
from ingest.adapters.catalogue.catalogue_rebuild import add_unlisted
from ingest.adapters.catalogue.identity_records import record_change_or_defer
from ingest.adapters.catalogue.orm_catalogue import OrmCatalogue, tenants_of
from ingest.adapters.catalogue.rollup_rebuild import rollup_folder_of, update_rollups
from ingest.adapters.catalogue.unreadable_blocks import note_unreadable
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.operations.identity import DELETIONS_FOLDER
from ingest.storage.block.errors import BlockDamagedError
from ingest.storage.block.meta import META_FILE, BlockMeta, metrics_folder
from ingest.storage.files.bucket import Bucket, LocalBucket
from ingest.storage.files.errors import AccessDeniedError, ObjectNotFoundError
from ingest.storage.files.fs import escape_component
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_MS

log = structlog.get_logger(__name__)

#: S3 returns this many keys per request.
PAGE_KEYS: Final = 1000
#: A page ends after this many deletion records, because each is downloaded.
_MAX_DELETIONS: Final = 20
#: Incomplete blocks that are confirmed per page. More would add nothing to the health status.
_MAX_SUSPECTS: Final = 50
#: Folders whose recent uploads are compared in one call.
_MAX_RECENT_FOLDERS: Final = 10
#: A partial file of this age cannot belong to a running upload.
_STALE_NS: Final = NS_PER_DAY
#: A metric block has its samples and its ``meta.json``.
_METRIC_OBJECTS: Final = 2
#: Every ULID begins with "0", and sorts before "0~". The subfolders of a tenant begin with letters.
_ULID_START, _ULID_END = "0", "0~"
_FOLDERS_OF: Final[Mapping[type[BlockRecord] | type[MetricBlockRecord], Callable[[str], str]]] = {
    BlockRecord: escape_component,
    MetricBlockRecord: metrics_folder,
}


@dataclass(frozen=True, slots=True)
class _Page:
    """All keys with a prefix that the bucket lists after the key ``after``, up to and including ``until``."""

    prefix: str
    after: str
    until: str | None  #: None on the last page
    keys: Sequence[str]

    def bounds_in(self, folder: str) -> tuple[str, str | None]:
        """Return the page's ``after`` and ``until`` if they are in a top-level folder, and otherwise no bounds.

        Keys of different top-level folders cannot be compared, because stores list these in different orders.
        """
        return (
            self.after if self.after.startswith(folder) else "",
            self.until if self.until is not None and self.until.startswith(folder) else None,
        )


@dataclass(frozen=True, slots=True)
class BucketAudit:
    """Adds the blocks and deletions that only the bucket has, reports incomplete blocks, and removes leftovers.

    Its methods return the key after which the next call must continue, or None at the end. They raise BucketError,
    redis.RedisError and django.db.DatabaseError.
    """

    bucket: Bucket
    client: redis.Redis
    delete_orphaned_sums: Callable[[Sequence[str]], None]

    def compare_history(self, after: str) -> str | None:
        """Compare the next page of the whole bucket."""
        page = self._list("", after)
        recover_deletions(self.bucket, [key for key in page.keys if key.startswith(f"{DELETIONS_FOLDER}/")])
        self._compare_blocks(page)
        self.delete_orphaned_sums(page.keys)
        if isinstance(self.bucket, LocalBucket):
            stale = self.bucket.remove_stale_uploads(time.time_ns(), _STALE_NS, page.after, page.until)
            if stale:
                log.info("stale_uploads_removed", files=stale)
        return page.until

    def compare_recent(self, after: str, since_ns: int) -> str | None:
        """Compare the blocks that were begun since a time, for the next few tenants that have recent data."""
        folders = [folder for folder in _active_folders(since_ns - NS_PER_DAY) if folder + _ULID_END > after]
        first_ulid = str(ULID.from_int(since_ns // NS_PER_MS << 80))  # a ULID begins with its timestamp
        for folder in folders[:_MAX_RECENT_FOLDERS]:
            page = self._list(folder + _ULID_START, max(after, folder + first_ulid))
            self._compare_blocks(page)
            if page.until is not None:
                return page.until
        return folders[_MAX_RECENT_FOLDERS - 1] + _ULID_END if len(folders) > _MAX_RECENT_FOLDERS else None

    def _list(self, prefix: str, after: str) -> _Page:
        keys = list(islice(self.bucket.list(prefix, after), PAGE_KEYS))
        deletions = [key for key in keys if key.startswith(f"{DELETIONS_FOLDER}/")]
        if len(deletions) > _MAX_DELETIONS:
            keys = keys[: keys.index(deletions[_MAX_DELETIONS])]
        elif len(keys) < PAGE_KEYS:
            return _Page(prefix, after, None, keys)
        else:  # the last folder may have further files
            keys = [key for key in keys if _folder_of(key) != _folder_of(keys[-1])] or keys
        return _Page(prefix, after, keys[-1], keys)

    def _compare_blocks(self, page: _Page) -> None:
        names: dict[str, set[str]] = defaultdict(set)
        for key in page.keys:
            folder, _, name = key.rpartition("/")
            names[folder].add(name)
        suspects = (folder for folder, objects in self._visible_blocks(page) if len(names.get(folder, ())) < objects)
        notes = [
            f"{folder.rpartition('/')[2]} {reason}"
            for folder in islice(suspects, _MAX_SUSPECTS)
            if (reason := self._damage(folder))
        ]
        notes += self._add_unlisted(page.keys)
        if notes:
            note_unreadable(self.client, notes)

    def _visible_blocks(self, page: _Page) -> Iterator[tuple[str, int]]:
        """Yield the folder and the number of objects of each visible block that belongs on a page."""
        listed = {_top_folder(key) for key in (page.after, *page.keys)}
        for records, folder_of in _FOLDERS_OF.items():
            for tenant in tenants_of(records):
                folder = f"{folder_of(tenant)}/"
                top = _top_folder(folder)
                if (folder + _ULID_START).startswith(page.prefix) and (top in listed or self._lacks_folder(page, top)):
                    yield from _blocks_between(records, tenant, folder, *page.bounds_in(top))

    def _lacks_folder(self, page: _Page, folder: str) -> bool:
        """Return whether a top-level folder sorts into a page's range, and is not listed on another page instead."""
        is_in_range = page.after < folder and (page.until is None or folder < page.until)
        return is_in_range and next(self.bucket.list(folder), None) is None

    def _add_unlisted(self, keys: Collection[str]) -> list[str]:
        """Add the blocks that have no row. Return a note for each whose ``meta.json`` is unusable."""
        try:
            result = add_unlisted(self.bucket, OrmCatalogue(), keys)
            unreadable_rollups = update_rollups(self.bucket, map(rollup_folder_of, result.added))
        except AccessDeniedError as error:  # one tenant's unreadable folder must not hide the others' blocks
            by_tenant = [list(group) for _, group in groupby(keys, _top_folder)]
            if len(by_tenant) > 1:
                return [note for group in by_tenant for note in self._add_unlisted(group)]
            log.warning("block_not_listed", block=str(error))
            return []
        if result.added:
            record_change_or_defer(self.bucket, result.added)
            reason = "the bucket had blocks that were missing from the catalogue"
            log.warning("catalogue_mended", blocks=len(result.added), reason=reason)
        for note in (*result.left_out, *unreadable_rollups):
            log.warning("block_not_listed", block=note)
        folders = (note.partition(f"/{META_FILE}: ")[0] for note in result.left_out)
        return [f"{folder} {reason}" for folder in folders if (reason := self._damage(folder))]

    def _damage(self, folder: str) -> str:
        """Return which file of a block is missing, or why its metadata is unusable. Empty if neither applies."""
        try:
            meta = BlockMeta.from_json(self.bucket.get(f"{folder}/{META_FILE}"), folder.rpartition("/")[2])
            keys = {f"{folder}/{file.path}" for file in meta.files}
            missing = sorted(keys.difference(self.bucket.list(f"{folder}/")))
        except ObjectNotFoundError as error:
            missing = [error.key]
        except (BlockDamagedError, AccessDeniedError) as error:
            return str(error)
        return f"{missing[0]} is not in the bucket" if missing else ""


def _folder_of(key: str) -> str:
    return key.rpartition("/")[0]


def _top_folder(key: str) -> str:
    return key.partition("/")[0] + "/"


def _active_folders(since_ns: int) -> list[str]:
    """Return the folders, each with a final slash, of the tenants that have data since a time."""
    folders = set()
    for records in _FOLDERS_OF:
        recent = records.objects.filter(state=BlockState.KEPT, max_time_ns__gte=since_ns)
        folders |= {f"{prefix}/" for prefix in recent.order_by().values_list("prefix", flat=True).distinct()}
    return sorted(folders)


def _blocks_between(
    records: type[BlockRecord] | type[MetricBlockRecord], tenant: str, folder: str, after: str, until: str | None
) -> Iterator[tuple[str, int]]:
    """Yield the folder and the number of objects of a tenant's visible blocks in the range ``after < key <= until``."""
    first, last = folder + _ULID_START, folder + _ULID_END
    if last <= after or (until is not None and until < first):
        return
    rows = records.objects.filter(tenant=tenant, state=BlockState.KEPT).order_by("ulid")
    if first < after:
        rows = rows.filter(ulid__gte=after.removeprefix(folder).partition("/")[0])
    if until is not None and until < last:
        rows = rows.filter(ulid__lte=until.removeprefix(folder).partition("/")[0])
    for row in rows:
        key = f"{folder}{row.ulid}/"
        if after < key and (until is None or key <= until):
            yield folder + row.ulid, row.objects_count if isinstance(row, BlockRecord) else _METRIC_OBJECTS
