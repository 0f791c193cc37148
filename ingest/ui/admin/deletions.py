"""Admin pages to list and create profile deletions."""

from datetime import UTC, datetime, timedelta
from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from django.http import HttpRequest
from django.utils.timezone import get_current_timezone
from unfold.decorators import display
from unfold.widgets import UnfoldAdminTextInputWidget

from ingest.application.deletions import describe_matches, new_deletion, save_deletion
from ingest.application.tenants import all_tenants
from ingest.models import ProfileDeletion
from ingest.profiles.labels.selector import parse_selector
from ingest.profiles.reasons import Rejection
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError, included_range
from ingest.ui.admin.base import Confirmation, EditableAdmin, actor_of, require_confirmation
from ingest.ui.admin.filters import TenantNameFilter
from ingest.ui.admin.time_fields import TimestampField, local_time_ns
from phlareweb.common.new_tenants import find_new
from phlareweb.common.time_units import NS_PER_MS
from ring.errors import NotReadyError


class DeletionForm(forms.ModelForm):
    """Selects the profiles to delete."""

    start = TimestampField(
        label="From",
        help_text="Start of the range to delete, such as 2026-12-19 08:00 (in this page's time zone) or now-1d.",
    )
    end = TimestampField(label="Until", help_text="End of the range to delete. It must not be in the future.")

    class Meta:
        model = ProfileDeletion
        fields = ("tenant", "selector")
        widgets = {"selector": UnfoldAdminTextInputWidget}

    def clean_tenant(self) -> str:
        """Reject a tenant that does not exist, so that a typo does not pass for a deletion."""
        tenant: str = self.cleaned_data["tenant"]
        if (unknown := find_new(tenant, all_tenants())) is not None:
            meant = f" Did you mean {unknown.similar}?" if unknown.similar else ""
            raise ValidationError(f"There is no tenant {tenant}.{meant}")
        return tenant

    def clean(self) -> dict[str, Any]:
        """Validate the selector and time range, and build the deletion."""
        found: dict[str, Any] = super().clean() or {}
        if self.errors:
            return found
        matchers = parse_selector(found["selector"])
        if isinstance(matchers, Rejection):
            raise ValidationError({"selector": matchers.message})
        first_ms, last_ms = included_range(found["start"] // NS_PER_MS, found["end"] // NS_PER_MS)
        found["deletion"] = new_deletion(found["tenant"], matchers, first_ms * NS_PER_MS, (last_ms + 1) * NS_PER_MS)
        found["selection"] = Selection((found["tenant"],), matchers, None, first_ms, last_ms)
        return found


class ProfileDeletionAdmin(EditableAdmin):
    """The admin for deletions, which cannot be changed or undone."""

    effect_note = (
        "Queries ignore deleted profiles at once, including replicas that arrive later. Workers remove the "
        "profiles from the bucket within hours. This cannot be undone. The profiles are counted before you confirm."
    )
    form = DeletionForm
    list_display = ("tenant", "selector", "first", "last", "created_by", "removed")
    list_filter = (TenantNameFilter,)
    list_filter_submit = True
    list_per_page = 50
    search_fields = ("tenant", "selector", "created_by")
    readonly_fields = ("first", "last", "created_by", "removed")

    @display(description="from", ordering="start_ns")
    def first(self, row: ProfileDeletion) -> str:
        """Return the start of the range."""
        return local_time_ns(row.start_ns)

    @display(description="until", ordering="end_ns")
    def last(self, row: ProfileDeletion) -> str:
        """Return the end of the range."""
        return local_time_ns(row.end_ns)

    @display(description="removed from the bucket", ordering="removed_ms")
    def removed(self, row: ProfileDeletion) -> str:
        """Return the time at which the deletion finished, meaning that no block contained the profiles any more."""
        return local_time_ns(row.removed_ms * NS_PER_MS) if row.removed_ms else "in progress"

    def get_fields(self, request: HttpRequest, obj: ProfileDeletion | None = None) -> Any:
        """Show input fields for a new deletion, and read-only fields for an existing deletion."""
        if obj is None:
            return ("tenant", "selector", "start", "end")
        return ("tenant", "selector", *self.readonly_fields)

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """A deletion cannot be changed."""
        return False

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """A deletion cannot be undone."""
        return False

    def save_model(self, request: HttpRequest, obj: ProfileDeletion, form: Any, change: bool) -> None:
        """Delete the profiles, once the user has confirmed their number."""
        deletion, selection = form.cleaned_data["deletion"], form.cleaned_data["selection"]
        require_confirmation(request, "deletion", lambda: _confirmation(deletion, selection))
        saved = save_deletion(deletion, actor_of(request))
        obj.pk, obj.selector = saved.pk, saved.selector


def _confirmation(row: ProfileDeletion, selection: Selection) -> Confirmation:
    try:
        matches = describe_matches(selection)
    except (NotReadyError, QueryRejectedError, UnavailableError) as error:
        matches = [f"The profiles could not be counted: {error}"]
    times = f"from {local_time_ns(row.start_ns)} until {local_time_ns(row.end_ns)} {get_current_timezone()}"
    return Confirmation(
        f"Delete profiles of {row.tenant}?",
        f"This deletes {row.selector} {times}, also what arrives later for that range. It cannot be undone.",
        matches,
        pinned={"start": _absolute(selection.start_ms), "end": _absolute(selection.until_ms)},
    )


def _absolute(time_ms: int) -> str:
    return (datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=time_ms)).isoformat(timespec="milliseconds")
