"""Registers the admin pages, which are in :mod:`ingest.ui.admin`."""

from django.contrib import admin
from django.contrib.auth.models import Group, User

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
from ingest.ui.admin.deletions import ProfileDeletionAdmin
from ingest.ui.admin.records import AuditEntryAdmin, BlockRecordAdmin, TenantChangeAdmin
from ingest.ui.admin.rules import RuleGroupAdmin
from ingest.ui.admin.tenants import TenantAdmin
from ingest.ui.admin.tokens import ApiTokenAdmin
from ingest.ui.admin.users import MembershipAdmin, OperatorGroupAdmin, OperatorUserAdmin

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
