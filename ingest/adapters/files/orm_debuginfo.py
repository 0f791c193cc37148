"""Stores the list of debug files in the database."""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from django.db.models import Q

from ingest.adapters.db.database import database
from ingest.debuginfo.types import MISSING_MS, RETRY_MS, STALE_MS, DebugFile, DebugFiles, is_build_id
from ingest.models import DebugFileRecord
from ingest.querier.types import UnavailableError
from phlareweb.common.profiles.debug_state import DebugState

_COLUMNS: Final = ("name", "state", "has_names", "problem", "size_bytes", "changed_at_ms")
_MAX_NAME_CHARS: Final = 255
#: Maximum number of binaries per tenant that are listed as lacking debug information. A host has thousands of
#: libraries, and the list must stay readable.
MAX_WANTED: Final = 500


class OrmDebugFiles(DebugFiles):
    """Implements :class:`ingest.debuginfo.types.DebugFiles` on :class:`ingest.models.DebugFileRecord`."""

    def get(self, tenant: str, build_id: str) -> DebugFile | None:
        with database(UnavailableError):
            row = DebugFileRecord.objects.filter(tenant=tenant, build_id=build_id).first()
            return None if row is None else _file(row)

    def all(self, tenant: str) -> Sequence[DebugFile]:
        with database(UnavailableError):
            return [_file(row) for row in DebugFileRecord.objects.filter(tenant=tenant).order_by("-changed_at_ms")]

    def put(self, tenant: str, file: DebugFile) -> None:
        with database(UnavailableError):
            values = {column: getattr(file, column) for column in _COLUMNS} | {"name": _name(file.name)}
            DebugFileRecord.objects.update_or_create(tenant=tenant, build_id=file.build_id, defaults=values)

    def remove(self, tenant: str, build_id: str) -> None:
        with database(UnavailableError):
            DebugFileRecord.objects.filter(tenant=tenant, build_id=build_id).delete()

    def want(self, tenant: str, names: Mapping[str, str], now_ms: int) -> None:
        with database(UnavailableError):
            there = DebugFileRecord.objects.filter(tenant=tenant, state=DebugState.WANTED.value).count()
            rows = [
                DebugFileRecord(
                    tenant=tenant,
                    build_id=build_id,
                    name=_name(name),
                    state=DebugState.WANTED.value,
                    changed_at_ms=now_ms,
                )
                for build_id, name in names.items()
                if is_build_id(build_id)
            ]
            DebugFileRecord.objects.bulk_create(rows[: max(0, MAX_WANTED - there)], ignore_conflicts=True)

    def claim(self, now_ms: int, most: int) -> Sequence[tuple[str, str]]:
        is_due = (
            Q(state=DebugState.WANTED.value, problem="")
            | Q(state=DebugState.WANTED.value, changed_at_ms__lt=now_ms - RETRY_MS)
            | Q(state=DebugState.MISSING.value, changed_at_ms__lt=now_ms - MISSING_MS)
            | Q(state=DebugState.UPLOADING.value, size_bytes=0, changed_at_ms__lt=now_ms - STALE_MS)
        )
        claimed = []
        with database(UnavailableError):
            for row in DebugFileRecord.objects.filter(is_due).order_by("changed_at_ms")[:most]:
                same = DebugFileRecord.objects.filter(pk=row.pk, state=row.state, changed_at_ms=row.changed_at_ms)
                if same.update(state=DebugState.UPLOADING.value, changed_at_ms=now_ms):
                    claimed.append((row.tenant, row.build_id))
        return claimed

    def symbol_owners(self, tenants: Collection[str], build_ids: Collection[str]) -> Mapping[str, tuple[str, int]]:
        with database(UnavailableError):
            rows = DebugFileRecord.objects.filter(tenant__in=tenants, has_names=True, build_id__in=list(build_ids))
            return {row.build_id: (row.tenant, row.changed_at_ms) for row in rows}

    def has_names(self, tenants: Collection[str]) -> bool:
        with database(UnavailableError):
            return bool(DebugFileRecord.objects.filter(tenant__in=tenants, has_names=True).exists())


def _name(text: str) -> str:
    return text.replace("\0", "")[:_MAX_NAME_CHARS]


def _file(row: DebugFileRecord) -> DebugFile:
    return DebugFile(
        row.build_id, state=DebugState(row.state), **{c: getattr(row, c) for c in _COLUMNS if c != "state"}
    )
