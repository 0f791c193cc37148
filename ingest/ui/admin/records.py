"""Read-only admin pages: blocks, audit log, and settings history."""

from django.conf import settings
from django.urls import reverse
from django.utils.html import format_html
from unfold.contrib.filters.admin import RangeDateTimeFilter
from unfold.decorators import display

from ingest.adapters.db.orm_audit import BEGUN, REJECTED
from ingest.maintenance.retention.plan import BlockState
from ingest.models import AuditEntry, BlockRecord, Tenant, TenantChange
from ingest.operations.types import GOOD, ActionOutcome
from ingest.profiles.tenant_limits.limit_table import BY_COLUMN
from ingest.ui.admin.base import ReadOnlyAdmin
from ingest.ui.admin.filters import (
    ActorFilter,
    AuditActionFilter,
    AuditOutcomeFilter,
    BlockStateFilter,
    OwnerFilter,
    SettingFilter,
    TenantNameFilter,
)
from ingest.ui.admin.limit_rows import change_value
from ingest.ui.admin.time_fields import local_time_ns
from phlareweb.common.text.units import quantity

#: Colour of each result.
_OUTCOME_LABELS = {
    **{outcome.value: "danger" for outcome in ActionOutcome if outcome not in GOOD},
    **{outcome.value: "success" for outcome in GOOD},
    REJECTED: "warning",
    BEGUN: "info",
}


class BlockRecordAdmin(ReadOnlyAdmin):
    """The admin for blocks. Rows cannot be deleted, because queries only read blocks that have a row."""

    list_display = ("ulid", "of_tenant", "owner", "state_with_time", "first", "last", "series", "profiles", "size")
    list_filter = (TenantNameFilter, OwnerFilter, BlockStateFilter, ("created_at", RangeDateTimeFilter))
    search_fields = ("ulid",)
    search_help_text = "Block ID"
    date_hierarchy = "created_at"
    list_fullwidth = True
    fieldsets = (
        (None, {"fields": ("ulid", "of_tenant", "owner", "prefix")}),
        ("Contents", {"fields": ("first", "last", "series", "profiles", "rows", "samples")}),
        ("Storage", {"fields": ("size", "objects_count", "created_at", "registered_at", "state_with_time")}),
    )
    readonly_fields = ("of_tenant", "first", "last", "size", "state_with_time")

    @display(description="tenant", ordering="tenant")
    def of_tenant(self, block: BlockRecord) -> str:
        """Return the tenant's name, linked to the tenant's settings page if that page exists."""
        found = Tenant.objects.filter(name=block.tenant).values_list("pk", flat=True).first()
        if found is None:
            return str(block.tenant)
        return format_html('<a href="{}">{}</a>', reverse("admin:ingest_tenant_change", args=[found]), block.tenant)

    @display(description="oldest profile", ordering="min_time_ns")
    def first(self, block: BlockRecord) -> str:
        """Return the time of the oldest profile."""
        return local_time_ns(block.min_time_ns)

    @display(description="newest profile", ordering="max_time_ns")
    def last(self, block: BlockRecord) -> str:
        """Return the time of the newest profile."""
        return local_time_ns(block.max_time_ns)

    @display(description="size", ordering="size_bytes")
    def size(self, block: BlockRecord) -> str:
        """Return the block's size in the bucket."""
        return quantity(block.size_bytes, "bytes")

    @display(description="state", ordering="state")
    def state_with_time(self, block: BlockRecord) -> str:
        """Return the block's lifecycle state, with the time of its deletion or compaction if there is one."""
        match BlockState(block.state):
            case BlockState.KEPT:
                return "stored"
            case BlockState.MARKED:
                delete_ns = block.state_since_ms * 1_000_000 + round(settings.INGEST.retention_delay_seconds * 1e9)
                return f"hidden, will be deleted {local_time_ns(delete_ns)}"
            case BlockState.DELETING:
                return "deleting"
            case BlockState.GONE:
                return f"deleted {local_time_ns(block.state_since_ms * 1_000_000)}"
            case BlockState.SUPERSEDED:
                return f"compacted into other blocks {local_time_ns(block.state_since_ms * 1_000_000)}"
            case BlockState.PENDING:
                return "being uploaded"


class AuditEntryAdmin(ReadOnlyAdmin):
    """The audit log, newest first. Entries cannot be edited; they are only removed when they expire."""

    list_display = ("at", "actor", "action", "tenant", "instance", "coloured_outcome", "detail", "source")
    list_filter = (
        AuditActionFilter,
        AuditOutcomeFilter,
        ActorFilter,
        TenantNameFilter,
        ("at", RangeDateTimeFilter),
    )
    search_fields = ("actor", "instance", "tenant", "detail")
    fields = ("at", "actor", "action", "instance", "tenant", "outcome", "detail", "source")
    readonly_fields = ("at",)
    date_hierarchy = "at"
    list_fullwidth = True

    @display(description="result", ordering="outcome", label=_OUTCOME_LABELS)
    def coloured_outcome(self, entry: AuditEntry) -> str:
        """Return the result, which is shown as a coloured label."""
        return str(entry.outcome)


class TenantChangeAdmin(ReadOnlyAdmin):
    """The admin for the history of tenant settings.

    Rows cannot be deleted, because queries use the recorded shard sizes to find the ingesters that have older data.
    """

    list_display = ("changed_at", "of_tenant", "name", "new_value", "effective_at", "changed_by")
    list_filter = (SettingFilter, TenantNameFilter, ("changed_at", RangeDateTimeFilter))
    search_fields = ("tenant", "changed_by")
    date_hierarchy = "changed_at"
    fields = ("of_tenant", "name", "new_value", "changed_at", "effective_at", "changed_by")
    readonly_fields = ("of_tenant", "name", "new_value")

    @display(description="tenant", ordering="tenant")
    def of_tenant(self, change: TenantChange) -> str:
        """Return the tenant, or a placeholder for changes to the defaults."""
        return change.tenant or "all tenants (default)"

    @display(description="setting", ordering="setting")
    def name(self, change: TenantChange) -> str:
        """Return the setting's title, as shown in the tenant form."""
        info = BY_COLUMN.get(change.setting)
        return info.title if info is not None else str(change.setting)

    @display(description="new value")
    def new_value(self, change: TenantChange) -> str:
        """Return the new value, formatted."""
        return change_value(change)
