"""Previews what a retention period would delete, from the catalogue and from the ingesters."""

from dataclasses import dataclass
from datetime import UTC, tzinfo

from ingest.adapters.catalogue.retention_preview import database_now_ns, previews
from ingest.maintenance.retention.preview import sentences
from ingest.profiles.limits import Limits
from ingest.profiles.retention_rules import periods_of
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from ingest.wiring import processes
from phlareweb.common.text.units import counted
from phlareweb.common.time_units import NS_PER_MS
from ring.errors import NotReadyError

_NOT_COUNTED = "Expired profiles that are not uploaded yet would be deleted, and could not be counted"


@dataclass(frozen=True, slots=True)
class RetentionEffect:
    """What retention settings would do to the data of one tenant."""

    sentences: tuple[str, ...]
    deleted_blocks: int
    #: Whether profiles are expired, or may be, although none of the blocks is yet.
    has_other_expired: bool

    @property
    def deletes_something(self) -> bool:
        """Whether any data would be deleted."""
        return bool(self.deleted_blocks or self.has_other_expired)


def retention_effect(tenant: str, limits: Limits, zone: tzinfo = UTC) -> RetentionEffect:
    """Return the effect of ``limits``. Raises django.db.DatabaseError."""
    found = previews(tenant, limits)
    deleted_blocks = sum(preview.to_mark.blocks + preview.marked.blocks for preview in found)
    # With expired blocks, the count would read all of them, and the user is warned anyway.
    others = [] if deleted_blocks else _describe_expired_profiles(tenant, limits)
    return RetentionEffect((*others, *sentences(found, zone)), deleted_blocks, bool(others))


def _describe_expired_profiles(tenant: str, limits: Limits) -> list[str]:
    """Count the expired profiles that ingesters have yet to upload, or that share a block with newer ones."""
    periods, now_ns = periods_of(limits), database_now_ns()
    selections = [
        Selection((tenant,), matchers, None, 1, (now_ns - period_ns) // NS_PER_MS)
        for matchers, period_ns in [
            *((rule.matchers, rule.period_ns) for rule in periods.rules),
            ((), periods.otherwise_ns),
        ]
        if period_ns
    ]
    try:
        counts = [processes.get_querier().with_any_length().count(selection) for selection in selections]
    except (NotReadyError, QueryRejectedError, UnavailableError) as error:
        return [f"{_NOT_COUNTED}: {error}"]
    if not (expired := sum(count.value for count in counts)):
        return [] if all(count.sources.complete for count in counts) else [f"{_NOT_COUNTED}: some sources are missing."]
    bound = "Up to " if periods.rules else ""  # a profile may match an earlier rule too
    return [
        f"{bound}{counted(expired, 'profile')}, counted once per sample type, would be expired already. Each is "
        "deleted once it is in a block whose profiles have all expired."
    ]
