"""The Django models."""

from ingest.models.access import MAX_TOKENS, ApiToken, AuditEntry, Membership
from ingest.models.alertmanager import AlertmanagerRecord
from ingest.models.blocks import BlockRecord, CompactionJob, ProfileDeletion, RollupRecord, SumRecord
from ingest.models.debuginfo import DebugFileRecord
from ingest.models.findings import AttentionRecord, CheckRecord, PutAsideRecord
from ingest.models.incidents import DestinationRecord, IncidentDelivery, IncidentRecord
from ingest.models.installation import AccessRecord, DiskRecord, InstallationRecord, RosterRecord, StorageFormatRecord
from ingest.models.metrics import MetricBlockRecord
from ingest.models.pages import AdHocProfile, PageSetting
from ingest.models.releases import ReleaseDelivery, VerdictRecord
from ingest.models.reports import WeeklyReportRecord
from ingest.models.rules import ReceiverStateRecord, RuleGroup, SilenceRecord, TenantReceiver
from ingest.models.tenants import Tenant, TenantChange, column_value, is_shard_size, is_tenant_id, limit_value

__all__ = [
    "MAX_TOKENS",
    "AccessRecord",
    "AdHocProfile",
    "AlertmanagerRecord",
    "ApiToken",
    "AttentionRecord",
    "AuditEntry",
    "BlockRecord",
    "CheckRecord",
    "CompactionJob",
    "DebugFileRecord",
    "DestinationRecord",
    "DiskRecord",
    "IncidentDelivery",
    "IncidentRecord",
    "InstallationRecord",
    "Membership",
    "MetricBlockRecord",
    "PageSetting",
    "ProfileDeletion",
    "PutAsideRecord",
    "ReceiverStateRecord",
    "ReleaseDelivery",
    "RollupRecord",
    "RosterRecord",
    "RuleGroup",
    "SilenceRecord",
    "StorageFormatRecord",
    "SumRecord",
    "Tenant",
    "TenantChange",
    "TenantReceiver",
    "VerdictRecord",
    "WeeklyReportRecord",
    "column_value",
    "is_shard_size",
    "is_tenant_id",
    "limit_value",
]
