"""Registers the admin pages, which are in :mod:`ingest.admin_pages`."""

from __future__ import annotations

from django.contrib import admin
from django.contrib.auth.models import Group, User

from ingest.admin_pages.deletions import ProfileDeletionAdmin
from ingest.admin_pages.records import AuditEntryAdmin, BlockRecordAdmin, TenantChangeAdmin
from ingest.admin_pages.rules import RuleGroupAdmin
from ingest.admin_pages.tenants import TenantAdmin
from ingest.admin_pages.tokens import ApiTokenAdmin
from ingest.admin_pages.users import MembershipAdmin, OperatorGroupAdmin, OperatorUserAdmin
from ingest.models import (
    ApiToken,
    AuditEntry,
    BlockRecord,
    Membership,
    ProfileDeletion,
    RuleGroup,
    Tenant,
    TenantChange,
)

admin.site.register(Tenant, TenantAdmin)
admin.site.register(ApiToken, ApiTokenAdmin)
admin.site.register(Membership, MembershipAdmin)
admin.site.register(BlockRecord, BlockRecordAdmin)
admin.site.register(ProfileDeletion, ProfileDeletionAdmin)
admin.site.register(RuleGroup, RuleGroupAdmin)
admin.site.register(AuditEntry, AuditEntryAdmin)
admin.site.register(TenantChange, TenantChangeAdmin)
# Replace the pages that Django registers for these models.
for model, page in ((User, OperatorUserAdmin), (Group, OperatorGroupAdmin)):
    admin.site.unregister(model)
    admin.site.register(model, page)
