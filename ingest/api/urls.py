"""URL routes of the API."""

from django.urls import path, re_path

from ingest.api import documentation, operations
from ingest.api.connect import debuginfo, page_services
from ingest.api.connect.endpoint import unary, unimplemented
from ingest.api.datadog import view as datadog
from ingest.api.ingest import view as ingest
from ingest.api.mcp import view as mcp
from ingest.api.otlp import view as otlp
from ingest.api.prometheus import alertmanager, cardinality, expressions, names, remote_read, remote_write, rules
from ingest.api.rest import (
    access,
    configuration,
    deletions,
    exports,
    limits,
    queries,
    render,
    ring,
    ring_placement,
    status,
)
from ingest.api.rest.alert_groups import AlertGroupsView
from ingest.api.rest.binaries import BinariesView
from ingest.api.rest.calls import CallsView, DenominatorView
from ingest.api.rest.checks import ServiceChecksView
from ingest.api.rest.compare import CompareView
from ingest.api.rest.costs import CostsView
from ingest.api.rest.endpoints import EndpointsView, LinesView
from ingest.api.rest.findings import TenantFindingsView
from ingest.api.rest.function import FunctionsView, FunctionView
from ingest.api.rest.history import HistoryView
from ingest.api.rest.inbox import FindingsView, InboxHoursView, InboxView
from ingest.api.rest.incidents import IncidentsView
from ingest.api.rest.occurrences import OccurrencesView
from ingest.api.rest.outcomes import OutcomesView
from ingest.api.rest.overview import OverviewView
from ingest.api.rest.process_state import DeathsView, RunningView, RunsView
from ingest.api.rest.push import PushView
from ingest.api.rest.receivers import ReceiversView, ReceiverTestView, ReceiverView
from ingest.api.rest.releases import ReleasesView
from ingest.api.rest.reports import ComparisonFileView, ReportView
from ingest.api.rest.running_queries import RunningQueriesView, RunningQueryView
from ingest.api.rest.silences import SilencesView, SilenceView
from ingest.api.rest.unknown import UnknownView
from ingest.api.rest.upload import InspectFunctionView, InspectView, TimeOrderView, UploadView
from ingest.api.services import RPCS

_CONNECT = [path(rpc.path, unary(rpc)) for rpc in RPCS]
_UNIMPLEMENTED = [path(address, unimplemented(address)) for address in page_services.UNIMPLEMENTED]

_PROMETHEUS = [
    path(f"prometheus/api/v1/{address}", view)
    for address, view in {
        "query": expressions.InstantQueryView.as_view(),
        "query_range": expressions.RangeQueryView.as_view(),
        "query_exemplars": expressions.ExemplarsView.as_view(),
        "format_query": expressions.FormatView.as_view(),
        "parse_query": expressions.ParseView.as_view(),
        "read": remote_read.ReadView.as_view(),
        "series": names.PrometheusSeriesView.as_view(),
        "labels": names.LabelsView.as_view(),
        "label/<str:name>/values": names.PrometheusLabelValuesView.as_view(),
        "metadata": names.MetadataView.as_view(),
        "status/buildinfo": names.BuildInfoView.as_view(),
        "status/tsdb": cardinality.TsdbStatusView.as_view(),
        "cardinality/label_names": cardinality.LabelNamesCountView.as_view(),
        "cardinality/label_values": cardinality.LabelValuesCountView.as_view(),
        "cardinality/active_series": cardinality.ActiveSeriesView.as_view(),
        "rules": rules.RulesView.as_view(),
        "alerts": rules.AlertsView.as_view(),
    }.items()
]
_RULES = "prometheus/config/v1/rules"
_ALERTMANAGER = [
    path("api/v1/alerts", alertmanager.ConfigView.as_view()),
    path(f"{alertmanager.PREFIX}/status", alertmanager.AlertmanagerStatusView.as_view()),
    path(f"{alertmanager.PREFIX}/silence/<uuid:silence>", alertmanager.SilenceView.as_view()),
    *(
        path(f"{alertmanager.PREFIX}/{address}", view.as_view(), {"path": address})
        for address, view in {
            "receivers": alertmanager.ListView,
            "alerts/groups": alertmanager.ListView,
            "alerts": alertmanager.ListAndAddView,
            "silences": alertmanager.ListAndAddView,
        }.items()
    ),
]
_INSTANCE = "api/v1/ring/instances/<str:instance>"
_RING = [
    path("api/v1/ring", ring.RingView.as_view(), name="ring-document"),
    path("api/v1/ring/history", ring.RingHistoryView.as_view(), name="ring-history"),
    path("api/v1/ring/audit", ring.AuditView.as_view(), name="ring-audit"),
    path("api/v1/ring/shard", ring_placement.ShardView.as_view(), name="ring-shard"),
    path("api/v1/ring/owners", ring_placement.OwnersView.as_view(), name="ring-owners"),
    path(f"{_INSTANCE}/forecast", ring.ForecastView.as_view(), name="ring-forecast"),
    path(f"{_INSTANCE}/read-only", ring.ReadOnlyView.as_view(), name="ring-read-only"),
    path(f"{_INSTANCE}/flush", ring.FlushView.as_view(), name="ring-flush"),
    path(f"{_INSTANCE}/prepare-shutdown", ring.PrepareShutdownView.as_view(), name="ring-prepare-shutdown"),
    path(f"{_INSTANCE}/unregister-on-shutdown", ring.UnregisterView.as_view(), name="ring-unregister"),
    path(f"{_INSTANCE}/shutdown", ring.ShutdownView.as_view(), name="ring-shutdown"),
    path(f"{_INSTANCE}/restart", ring.RestartView.as_view(), name="ring-restart"),
    path(f"{_INSTANCE}/forget", ring.ForgetView.as_view(), name="ring-forget"),
]

_ACCESS = [
    path("api/v1/whoami", access.WhoView.as_view(), name="whoami"),
    path("api/v1/whoami/tenant", access.ChooseTenantView.as_view(), name="choose-tenant"),
    path("api/v1/tokens", access.TokensView.as_view(), name="tokens"),
    path("api/v1/tokens/<str:prefix>", access.TokenView.as_view(), name="token"),
    path("api/v1/tokens/<str:prefix>/take-over", access.TokenOwnerView.as_view(), name="token_owner"),
    path("api/v1/deletions", deletions.DeletionsView.as_view(), name="deletions"),
    path("api/v1/audit", access.AccessLogView.as_view(), name="audit"),
]

urlpatterns = [
    # Django tries patterns in order, so the routes that dashboards call most often come first.
    *_CONNECT,
    *_PROMETHEUS,
    *_UNIMPLEMENTED,
    path(debuginfo.UPLOAD_PATH, debuginfo.upload),
    *(path(address, ingest.view) for address in ingest.PATHS),
    *(path(address, signal) for signal in (otlp.PROFILES, otlp.METRICS) for address in signal.paths),
    *(path(address, remote_write.view) for address in remote_write.PATHS),
    *(path(address, datadog.view) for address in datadog.PATHS),
    path("info", datadog.info),
    re_path(datadog.UNWANTED, datadog.accept_and_discard),
    path(mcp.PATH, mcp.view, name="mcp"),
    path("api/v1/profiles", PushView.as_view(), name="push"),
    path("api/v1/upload", UploadView.as_view(), name="upload"),
    path("api/v1/inspect", InspectView.as_view(), name="inspect"),
    path("api/v1/inspect/function", InspectFunctionView.as_view(), name="inspect-function"),
    path("api/v1/inspect/time-order", TimeOrderView.as_view(), name="inspect-time-order"),
    path("api/v1/queries/<uuid:query>", queries.QueryView.as_view(), name="query"),
    path("api/v1/profile-types", queries.ProfileTypesView.as_view(), name="profile-types"),
    path("api/v1/labels", queries.LabelNamesView.as_view(), name="labels"),
    path("api/v1/labels/<str:name>/values", queries.LabelValuesView.as_view(), name="label-values"),
    path("api/v1/series", queries.SeriesView.as_view(), name="series"),
    path("api/v1/flamegraph", queries.FlameGraphView.as_view(), name="flamegraph"),
    path("api/v1/profile", queries.ProfileView.as_view(), name="profile"),
    path("api/v1/inbox", InboxView.as_view(), name="push-inbox"),
    path("api/v1/binaries", BinariesView.as_view(), name="binaries"),
    path("api/v1/inbox/hours", InboxHoursView.as_view(), name="push-inbox-hours"),
    path("api/v1/inbox/findings", FindingsView.as_view(), name="push-inbox-findings"),
    path("api/v1/timeline", queries.TimelineView.as_view(), name="timeline"),
    path("api/v1/history", HistoryView.as_view(), name="history"),
    path("api/v1/occurrences", OccurrencesView.as_view(), name="occurrences"),
    path("api/v1/attention", TenantFindingsView.as_view()),
    path("api/v1/incidents", IncidentsView.as_view()),
    path("api/v1/costs", CostsView.as_view(), name="costs"),
    path("api/v1/overview", OverviewView.as_view(), name="services-overview"),
    path("api/v1/function", FunctionView.as_view(), name="function"),
    path("api/v1/functions", FunctionsView.as_view(), name="functions"),
    path("api/v1/running", RunningView.as_view()),
    path("api/v1/deaths", DeathsView.as_view()),
    path("api/v1/checks", ServiceChecksView.as_view()),
    path("api/v1/outcomes", OutcomesView.as_view()),
    path("api/v1/runs", RunsView.as_view()),
    path("api/v1/calls", CallsView.as_view(), name="calls"),
    path("api/v1/calls/denominator", DenominatorView.as_view(), name="call-denominator"),
    path("api/v1/endpoints", EndpointsView.as_view()),
    path("api/v1/lines", LinesView.as_view()),
    path("api/v1/releases", ReleasesView.as_view(), name="releases"),
    path("api/v1/heatmap", queries.HeatmapView.as_view(), name="heatmap"),
    path("api/v1/top", exports.TopView.as_view(), name="top"),
    path("api/v1/diff", exports.DiffView.as_view(), name="diff"),
    path("api/v1/diff/top", exports.TopDiffView.as_view(), name="diff-top"),
    path("api/v1/compare", CompareView.as_view(), name="compare"),
    path("api/v1/report", ReportView.as_view()),
    path("api/v1/report/diff", ComparisonFileView.as_view()),
    path("api/v1/export", exports.ExportView.as_view(), name="export"),
    path("pyroscope/render", render.RenderView.as_view(), name="render"),
    path("pyroscope/render-diff", render.RenderDiffView.as_view(), name="render-diff"),
    path("pyroscope/label-values", render.PyroscopeLabelValuesView.as_view(), name="render-label-values"),
    path("api/v1/alerts/groups", AlertGroupsView.as_view(), name="alert-groups"),
    path("api/v1/silences", SilencesView.as_view(), name="silences"),
    path("api/v1/silences/<uuid:silence>", SilenceView.as_view(), name="silence"),
    path("api/v1/receivers", ReceiversView.as_view(), name="receivers"),
    path("api/v1/receivers/<str:name>", ReceiverView.as_view(), name="receiver"),
    path("api/v1/receivers/<str:name>/test", ReceiverTestView.as_view(), name="receiver-test"),
    path("api/v1/limits", limits.LimitsView.as_view(), name="limits"),
    path("api/v1/limits/labels", limits.LabelCardinalitiesView.as_view(), name="label-cardinalities"),
    path("api/v1/tenant_limits", limits.TenantLimitsView.as_view(), name="tenant-limits"),
    *_RING,
    *_ACCESS,
    path("api/v1/health", status.HealthView.as_view(), name="health"),
    path("api/v1/status", status.StatusView.as_view(), name="status-document"),
    path("api/v1/status/queries", RunningQueriesView.as_view()),
    path("api/v1/status/queries/<uuid:query>", RunningQueryView.as_view()),
    path("api/v1/status/config", configuration.ConfigurationView.as_view(), name="configuration"),
    path("api/v1/status/config/diff", configuration.ConfigurationDiffView.as_view(), name="configuration-diff"),
    path(
        "api/v1/status/config/default", configuration.ConfigurationDefaultView.as_view(), name="configuration-default"
    ),
    path("api/v1/status/buildinfo", operations.buildinfo, name="buildinfo"),
    path("api/v1/openapi.json", documentation.openapi, name="openapi"),
    path("api/docs", documentation.page, name="api-docs"),
    *_ALERTMANAGER,
    path(_RULES, rules.NamespacesView.as_view(), name="rules"),
    path(f"{_RULES}/<str:namespace>", rules.NamespaceView.as_view(), name="rule-namespace"),
    path(f"{_RULES}/<str:namespace>/<path:name>", rules.GroupView.as_view(), name="rule-group"),
    re_path(r"^(?:api|prometheus)/[\s\S]*$", UnknownView.as_view()),
    path("ready", operations.ready, name="ready"),
    path("ready/pages", operations.ready_for_pages, name="ready-for-pages"),
    path("healthz", operations.healthz, name="healthz"),
    path("metrics", operations.metrics, name="metrics"),
]
