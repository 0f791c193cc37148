"""Users, memberships and groups in the admin. Every change is in the audit log."""

from collections.abc import Collection
from typing import Any

from django.contrib.auth.admin import GroupAdmin, UserAdmin
from django.contrib.auth.models import Permission, User
from django.core.exceptions import ValidationError
from django.db import connection
from django.db.models import QuerySet
from django.http import HttpRequest
from unfold.admin import TabularInline
from unfold.decorators import display
from unfold.forms import AdminPasswordChangeForm, UserChangeForm, UserCreationForm
from unfold.widgets import UnfoldAdminCheckboxSelectMultipleWidget

from ingest.access.types import AccessAction
from ingest.adapters.catalogue.revocations import write_revocations_on_commit
from ingest.adapters.db.orm_audit import record_access
from ingest.adapters.tenants.membership_records import delete_membership, save_membership
from ingest.models import Membership
from ingest.ui.admin.base import EditableAdmin, actor_of
from ingest.ui.admin.filters import TenantNameFilter
from ingest.ui.admin.new_tenants import check_tenants
from ingest.ui.admin.token_notice import RightsAdmin

#: The permissions that the admin pages check. Django's other permissions have no effect here.
USEFUL_PERMISSIONS = frozenset(
    f"{verb}_{model}"
    for model, verbs in {
        "tenant": ("view", "add", "change", "delete"),
        "apitoken": ("view", "add", "change"),
        "membership": ("view", "add", "change", "delete"),
        "user": ("view", "add", "change", "delete"),
        "group": ("view",),
        "blockrecord": ("view",),
        "auditentry": ("view",),
        "tenantchange": ("view",),
    }.items()
    for verb in verbs
)
_LAST_SUPERUSER = "No active superuser would remain to manage this server. Make another user a superuser first."
#: A superuser needs all of these to use the admin.
_SUPERUSER_FLAGS = ("is_active", "is_staff", "is_superuser")


class OperatorUserForm(UserChangeForm):
    """Rejects a change that would lock everyone out of the admin."""

    def clean(self) -> dict[str, Any]:
        """Validate the flags."""
        found: dict[str, Any] = super().clean() or {}
        if not all(found.get(flag, True) for flag in _SUPERUSER_FLAGS) and _are_last_superusers([self.instance.pk]):
            raise ValidationError(_LAST_SUPERUSER)
        return found


class RolesOfUser(TabularInline):
    """The inline that lists a user's roles on the user page."""

    model = Membership
    extra = 0
    fields = ("tenant", "role")
    verbose_name = "membership"
    verbose_name_plural = "Memberships"

    def formfield_for_dbfield(self, db_field: Any, request: HttpRequest, **kwargs: Any) -> Any:
        """Add an ARIA label to each field, because table rows have no visible labels."""
        field = super().formfield_for_dbfield(db_field, request, **kwargs)
        if db_field.name in self.fields:
            field.widget.attrs["aria-label"] = str(db_field.verbose_name).capitalize()
        return field


class OperatorUserAdmin(RightsAdmin, UserAdmin, EditableAdmin):
    """The admin for users. Roles grant access to tenants; staff status and permissions grant access to the admin.

    Only superusers may change privileges, so that users cannot grant privileges that they do not have themselves.
    """

    effect_note = "Changes apply to the user's next request. Changing the password signs the user out everywhere."
    form = OperatorUserForm
    add_form = UserCreationForm
    change_password_form = AdminPasswordChangeForm
    inlines = (RolesOfUser,)
    filter_horizontal = ()
    list_display = ("username", "name", "roles", "is_active", "is_staff", "is_superuser", "last_login")
    list_filter = ("is_staff", "is_superuser", "is_active")
    list_per_page = 50
    search_fields = ("username", "first_name", "last_name")
    compressed_fields = False
    #: The email address is omitted because phlareweb sends no mail.
    fieldsets = (
        (None, {"fields": ("username", "password")}),
        ("Name", {"fields": ("first_name", "last_name")}),
        ("Permissions", {"fields": ("is_active", "is_staff", "is_superuser", "groups", "user_permissions")}),
        ("Dates", {"fields": ("last_login", "date_joined")}),
    )
    privileged_fields = ("is_staff", "is_superuser", "groups", "user_permissions")

    def get_queryset(self, request: HttpRequest) -> QuerySet:
        """Return users with their roles."""
        return super().get_queryset(request).prefetch_related("memberships")

    @display(description="name")
    def name(self, user: Any) -> str:
        """Return the full name."""
        return str(user.get_full_name())

    @display(description="roles")
    def roles(self, user: Any) -> str:
        """Return a user's roles as one line of text."""
        return ", ".join(f"{membership.role} of {membership.tenant}" for membership in user.memberships.all())

    def get_readonly_fields(self, request: HttpRequest, obj: Any = None) -> tuple[str, ...]:
        """Privileges are read-only for users who are not superusers."""
        shown = ("last_login", "date_joined")
        return shown if _is_superuser(request) else (*shown, *self.privileged_fields)

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Allow only superusers to edit staff users, because changing a user's password allows signing in
        as that user.
        """
        return super().has_change_permission(request, obj) and _can_edit(request, obj)

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Allow only superusers to delete staff users."""
        return super().has_delete_permission(request, obj) and _can_edit(request, obj)

    def formfield_for_manytomany(self, db_field: Any, request: HttpRequest, **kwargs: Any) -> Any:
        """Offer only permissions that have an effect."""
        return _with_short_names(super().formfield_for_manytomany(db_field, request, **{**kwargs, **_useful(db_field)}))

    def get_inlines(self, request: HttpRequest, obj: Any) -> Any:
        """Hide the roles on the form for a new user. Roles can be added once the user exists."""
        return self.inlines if obj is not None else ()

    def save_formset(self, request: HttpRequest, form: Any, formset: Any, change: bool) -> None:
        """Save roles, each with an audit log entry."""
        changed = formset.save(commit=False)
        check_tenants(request, [membership.tenant for membership in changed])
        for membership in formset.deleted_objects:
            delete_membership(membership, actor_of(request))
        for membership in changed:
            save_membership(membership, actor_of(request))

    def get_deleted_objects(self, objs: Any, request: HttpRequest) -> Any:
        """Protect the last superusers."""
        *others, protected = super().get_deleted_objects(objs, request)
        return *others, [_LAST_SUPERUSER] if _are_last_superusers([user.pk for user in objs]) else protected

    def delete_queryset(self, request: HttpRequest, queryset: QuerySet) -> None:
        """Delete the selected users. Only superusers may delete staff users."""
        if not _is_superuser(request):
            queryset = queryset.filter(is_staff=False, is_superuser=False)
        super().delete_queryset(request, queryset)

    def log_addition(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record a new user in the audit log and in Django's admin log."""
        _log(request, AccessAction.CREATE_USER, str(obj))
        return super().log_addition(request, obj, message)

    def log_change(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record a change, including a password change, in the audit log and in Django's admin log."""
        _log(request, AccessAction.CHANGE_USER, f"{obj}: {_privileges(obj)}{_fields(message)}")
        write_revocations_on_commit()
        return super().log_change(request, obj, message)

    def log_deletions(self, request: HttpRequest, queryset: QuerySet) -> Any:
        """Record deleted users in the audit log and in Django's admin log."""
        for user in queryset:
            _log(request, AccessAction.DELETE_USER, str(user))
        return super().log_deletions(request, queryset)


class OperatorGroupAdmin(RightsAdmin, GroupAdmin, EditableAdmin):
    """The admin for groups of permissions. Only superusers may change groups."""

    filter_horizontal = ()
    effect_note = "Changes apply to the next request of each user in the group."

    def formfield_for_manytomany(self, db_field: Any, request: HttpRequest, **kwargs: Any) -> Any:
        """Offer only permissions that have an effect."""
        return _with_short_names(super().formfield_for_manytomany(db_field, request, **{**kwargs, **_useful(db_field)}))

    def has_add_permission(self, request: HttpRequest) -> bool:
        """Allow only superusers to add groups."""
        return _is_superuser(request)

    def has_change_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Allow only superusers to change groups."""
        return _is_superuser(request)

    def has_delete_permission(self, request: HttpRequest, obj: Any = None) -> bool:
        """Allow only superusers to delete groups."""
        return _is_superuser(request)

    def log_addition(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record a new group in the audit log and in Django's admin log."""
        _log(request, AccessAction.CHANGE_GROUP, f"{obj}: added")
        return super().log_addition(request, obj, message)

    def log_change(self, request: HttpRequest, obj: Any, message: Any) -> Any:
        """Record a change in the audit log and in Django's admin log."""
        _log(request, AccessAction.CHANGE_GROUP, f"{obj}{_fields(message)}")
        return super().log_change(request, obj, message)

    def log_deletions(self, request: HttpRequest, queryset: QuerySet) -> Any:
        """Record deleted groups in the audit log and in Django's admin log."""
        for group in queryset:
            _log(request, AccessAction.CHANGE_GROUP, f"{group}: deleted")
        return super().log_deletions(request, queryset)


class MembershipAdmin(RightsAdmin, EditableAdmin):
    """Roles of users in tenants."""

    effect_note = "Changes apply to the user's next request. Roles are only checked if access control is enabled."
    list_display = ("user", "tenant", "role")
    list_filter = ("role", TenantNameFilter)
    list_filter_submit = True
    list_per_page = 50
    list_select_related = ("user",)
    search_fields = ("user__username", "tenant")
    autocomplete_fields = ("user",)

    def get_readonly_fields(self, request: HttpRequest, obj: Membership | None = None) -> tuple[str, ...]:
        """Make all fields of an existing membership read-only, except the role."""
        return () if obj is None else ("user", "tenant")

    def save_model(self, request: HttpRequest, obj: Membership, form: Any, change: bool) -> None:
        """Save the role with an audit log entry."""
        check_tenants(request, [obj.tenant])
        save_membership(obj, actor_of(request))

    def delete_model(self, request: HttpRequest, obj: Membership) -> None:
        """Remove the role."""
        delete_membership(obj, actor_of(request))

    def delete_queryset(self, request: HttpRequest, queryset: QuerySet[Membership]) -> None:
        """Remove the selected roles."""
        for membership in queryset:
            delete_membership(membership, actor_of(request))


def _useful(db_field: Any) -> dict[str, Any]:
    """Return form options that show ``USEFUL_PERMISSIONS`` as accessible checkboxes in a many-to-many field."""
    checkboxes = {"widget": UnfoldAdminCheckboxSelectMultipleWidget}
    if db_field.related_model is not Permission:
        return checkboxes
    useful = Permission.objects.filter(codename__in=USEFUL_PERMISSIONS).select_related("content_type")
    return {**checkboxes, "queryset": useful}


def _with_short_names(field: Any) -> Any:
    """Label permissions by name only, without the application prefix."""
    if field is not None and field.queryset.model is Permission:
        field.label_from_instance = _name_of
    return field


def _name_of(permission: Any) -> str:
    return str(permission.name)


def _is_superuser(request: HttpRequest) -> bool:
    user: Any = request.user
    return bool(user.is_superuser)


def _are_last_superusers(user_ids: Collection[int]) -> bool:
    """In a transaction, the superusers are locked, so that two of them cannot each leave the server to the other."""
    superusers = User.objects.filter(**dict.fromkeys(_SUPERUSER_FLAGS, True)).order_by("pk")
    found = set(
        (superusers.select_for_update() if connection.in_atomic_block else superusers).values_list("pk", flat=True)
    )
    return bool(found) and found <= set(user_ids)


def _can_edit(request: HttpRequest, user: Any) -> bool:
    return user is None or _is_superuser(request) or not (user.is_staff or user.is_superuser)


def _log(request: HttpRequest, action: AccessAction, detail: str) -> None:
    record_access(actor_of(request), action, "", detail)


def _privileges(user: Any) -> str:
    flags = (("superuser", user.is_superuser), ("staff", user.is_staff), ("inactive", not user.is_active))
    return ", ".join(name for name, is_set in flags if is_set) or "not staff"


def _fields(message: Any) -> str:
    """Format the changed fields of a Django admin log message, such as `` (changed: Groups)``."""
    entries = message if isinstance(message, list) else []
    names = [name for entry in entries for name in entry.get("changed", {}).get("fields", [])]
    return f" (changed: {', '.join(names)})" if names else ""
