"""The verdicts on releases in the database. They quote routes, lines and statements, so they go with their profiles."""

import hashlib
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from ingest.adapters.catalogue.deletion_records import deletions_in
from ingest.adapters.db.database import database, rows_of
from ingest.insights.releases.verdicts import ReleaseVerdict, VerdictStore
from ingest.models import VerdictRecord
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.retention_rules import Periods
from ingest.querier.types import Selection, UnavailableError
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_DAY, NS_PER_MS

#: Long enough for a monthly report. A page stores an older verdict again if it needs one.
_MAX_AGE_NS: Final = 62 * NS_PER_DAY
_DOCUMENT: Final = f'SELECT document FROM {VerdictRecord._meta.db_table} WHERE "key" = %s'
_decoder = msgspec.msgpack.Decoder(ReleaseVerdict)


class OrmVerdicts(VerdictStore):
    """Implements :class:`~ingest.insights.releases.verdicts.VerdictStore`."""

    def get(self, before: Selection, after: Selection) -> ReleaseVerdict | None:
        with database(UnavailableError):
            verdict = _load(_key(before, after))
        if verdict is None or verdict.deletions != self.count_deletions(verdict.sides(before, after)[1]):
            return None
        return verdict

    def count_deletions(self, sel: Selection) -> int:
        with database(UnavailableError):
            deletions = deletions_in(sel.tenants[0], *_range_ns(sel))
        return _count_affecting(deletions, _service_of(sel), *_range_ns(sel))

    def put(self, before: Selection, after: Selection, verdict: ReleaseVerdict) -> None:
        columns = {name: getattr(verdict, name) for name in ("start_ms", "end_ms", "judged_ms")}
        columns["document"] = msgspec.msgpack.encode(verdict, enc_hook=lambda number: number.item())  # from numpy
        row = VerdictRecord(_key(before, after), after.tenants[0], _service_of(after).encode(), **columns)
        with database(UnavailableError):
            VerdictRecord.objects.bulk_create(
                [row], update_conflicts=True, unique_fields=["key"], update_fields=columns
            )


def delete_expired(periods_of: Callable[[str], Periods], now_ms: int) -> None:
    """Delete the verdicts whose profiles retention or a deletion may have removed. Raises UnavailableError."""
    with database(UnavailableError):
        for tenant in set(VerdictRecord.objects.values_list("tenant", flat=True)):
            periods, deletions = periods_of(tenant), deletions_in(tenant, 0, 2**63 - 1)
            for row in VerdictRecord.objects.filter(tenant=tenant).defer("document"):
                service = bytes(row.service).decode()
                is_old = (now_ms - row.start_ms) * NS_PER_MS > _retention_ns(service, periods)
                if is_old or _is_deleted(row, service, deletions):
                    VerdictRecord.objects.filter(key=row.key, judged_ms=row.judged_ms).delete()


def _retention_ns(service: str, periods: Periods) -> int:
    """Return the shortest period that may apply to one of a service's series."""
    possible_ns = [_MAX_AGE_NS]
    for rule in periods.rules:
        on_service = [matcher for matcher in rule.matchers if matcher.name == LABEL_SERVICE_NAME]
        if all(matcher.matches(service) for matcher in on_service):
            possible_ns.append(rule.period_ns)
            if len(on_service) == len(rule.matchers):
                break
    else:
        possible_ns.append(periods.otherwise_ns)
    return min(filter(None, possible_ns))


def _load(key: str) -> ReleaseVerdict | None:
    if not (rows := rows_of(_DOCUMENT, key)):
        return None
    try:
        return _decoder.decode(rows[0][0])
    except msgspec.DecodeError:  # another version wrote it
        return None


def _is_deleted(row: VerdictRecord, service: str, deletions: Sequence[Deletion]) -> bool:
    """Return whether a deletion that the verdict does not reflect may affect it."""
    affecting = _count_affecting(deletions, service, *_range_ns(row))
    if not affecting:
        return False
    verdict = _load(row.key)
    return verdict is None or verdict.deletions < affecting


def _count_affecting(deletions: Sequence[Deletion], service: str, start_ns: int, end_ns: int) -> int:
    return sum(deletion.may_affect(((LABEL_SERVICE_NAME, service),), start_ns, end_ns - 1) for deletion in deletions)


def _range_ns(judged: Selection | VerdictRecord) -> tuple[int, int]:
    return judged.start_ms * NS_PER_MS, (judged.end_ms + 1) * NS_PER_MS


def _service_of(sel: Selection) -> str:
    return next(matcher.value for matcher in sel.matchers if matcher.name == LABEL_SERVICE_NAME)


def _key(*sides: Selection) -> str:
    names = [(sel.tenants, sorted({(own.name, own.op, own.value) for own in sel.conditions})) for sel in sides]
    return hashlib.blake2b(msgspec.json.encode(names), digest_size=16).hexdigest()
