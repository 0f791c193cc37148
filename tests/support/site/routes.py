"""Every route of the site, and who may use it while access control is on.

A route without a row here fails ``tests/unit/phlareweb/test_route_audiences.py``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import StrEnum

from django.urls import URLPattern, URLResolver, get_resolver

from ingest.api.datadog.view import UNWANTED


class Persona(StrEnum):
    """The caller. Every request names the tenant ``ours``, to which all personas except the stranger belong."""

    ANONYMOUS = "anonymous"
    STRANGER = "stranger"  #: a token of the tenant ``theirs`` that may do everything there
    MEMBER = "member"  #: a user's session
    ADMIN = "admin"  #: the session of a tenant administrator
    PUSH_TOKEN = "push token"
    QUERY_TOKEN = "query token"
    EXPIRED_TOKEN = "expired token"


IN, UNKNOWN, FORBIDDEN, SIGN_IN = "let in", "401", "403", "led to the sign-in"


class Kind(StrEnum):
    """The audience of a route."""

    OPEN = "open"
    PUSH = "push"
    QUERY = "query"
    QUERY_PAGE = "query, a page"
    ADMIN = "admin"
    KNOWN = "known"
    KNOWN_PAGE = "known, a page"
    USER_PAGE = "a page for signed-in users, not for tokens"
    STAFF = "staff"
    STAFF_PAGE = "staff, a page"
    ADMIN_SITE = "the admin, which leads everybody but staff to its own sign-in"

    @property
    def is_administration(self) -> bool:
        """Whether the route requires authentication even while access control is off."""
        return self in (Kind.USER_PAGE, Kind.STAFF, Kind.STAFF_PAGE, Kind.ADMIN_SITE)


def _verdicts(kind: Kind) -> tuple[str, ...]:
    match kind:
        case Kind.OPEN:
            return (IN,) * 7
        case Kind.PUSH:
            return (UNKNOWN, FORBIDDEN, FORBIDDEN, IN, IN, FORBIDDEN, UNKNOWN)
        case Kind.QUERY:
            return (UNKNOWN, FORBIDDEN, IN, IN, FORBIDDEN, IN, UNKNOWN)
        case Kind.QUERY_PAGE:
            return (SIGN_IN, FORBIDDEN, IN, IN, FORBIDDEN, IN, UNKNOWN)
        case Kind.ADMIN:
            return (UNKNOWN, FORBIDDEN, FORBIDDEN, IN, FORBIDDEN, FORBIDDEN, UNKNOWN)
        case Kind.KNOWN:
            return (UNKNOWN, IN, IN, IN, IN, IN, UNKNOWN)
        case Kind.KNOWN_PAGE:
            return (SIGN_IN, IN, IN, IN, IN, IN, UNKNOWN)
        case Kind.USER_PAGE:
            return (SIGN_IN, SIGN_IN, IN, IN, SIGN_IN, SIGN_IN, UNKNOWN)
        case Kind.STAFF:
            return (UNKNOWN, FORBIDDEN, FORBIDDEN, FORBIDDEN, FORBIDDEN, FORBIDDEN, UNKNOWN)
        case Kind.STAFF_PAGE:
            return (SIGN_IN, FORBIDDEN, FORBIDDEN, FORBIDDEN, FORBIDDEN, FORBIDDEN, UNKNOWN)
        case Kind.ADMIN_SITE:
            return (SIGN_IN, SIGN_IN, SIGN_IN, SIGN_IN, SIGN_IN, SIGN_IN, UNKNOWN)


def expected(kind: Kind) -> Mapping[Persona, str]:
    """Return the expected outcome for each persona."""
    return dict(zip(Persona, _verdicts(kind), strict=True))


@dataclass(frozen=True)
class Row:
    """One route with one of its methods."""

    route: str  #: as in the URL configuration
    method: str
    kind: Kind
    body: str = ""
    content_type: str = "application/octet-stream"

    @property
    def path(self) -> str:
        """An example URL of the route."""
        path = self.route
        for part, value in (
            ("<str:name>", "x"),
            ("<str:namespace>", "x"),
            ("<path:name>", "y"),
            ("<str:instance>", "a"),
            ("<str:build_id>", "abcdef01"),
            ("<str:prefix>", "phl_x"),
            ("<uuid:query>", "00000000-0000-4000-8000-000000000000"),
            ("<uuid:silence>", "00000000-0000-4000-8000-000000000000"),
            (r"^(?:api|prometheus)/[\s\S]*$", "api/v1/none"),
            (UNWANTED, "v0.4/traces"),
        ):
            path = path.replace(part, value)
        return "/" + path


def _rpc(route: str, kind: Kind) -> Row:
    return Row(route, "POST", kind, "{}", "application/json")


_QUERIER = "querier.v1.QuerierService"
_INSTANCE = "api/v1/ring/instances/<str:instance>"
RULES = "prometheus/config/v1/rules"

ROWS = [
    _rpc("push.v1.PusherService/Push", Kind.PUSH),
    *(
        _rpc(f"{_QUERIER}/{method}", Kind.QUERY)
        for method in (
            "ProfileTypes",
            "LabelNames",
            "LabelValues",
            "Series",
            "SelectMergeStacktraces",
            "SelectMergeProfile",
            "SelectSeries",
            "Diff",
            "SelectMergeSpanProfile",
            "SelectHeatmap",
            "GetProfileStats",
            "AnalyzeQuery",
        )
    ),
    _rpc("opentelemetry.proto.collector.profiles.v1development.ProfilesService/Export", Kind.PUSH),
    _rpc("opentelemetry.proto.collector.metrics.v1.MetricsService/Export", Kind.PUSH),
    *(
        Row(path, "POST", Kind.PUSH, "", "application/x-protobuf")
        for path in ("v1development/profiles", "v1/metrics", "otlp/v1/metrics")
    ),
    Row("ingest", "POST", Kind.PUSH),
    Row("pyroscope/ingest", "POST", Kind.PUSH),
    Row("profiling/v1/input", "POST", Kind.PUSH),
    Row("info", "GET", Kind.OPEN),
    Row(UNWANTED, "POST", Kind.OPEN),
    _rpc("version.v1.Version/Version", Kind.KNOWN),
    _rpc("capabilities.v1.FeatureFlagsService/GetFeatureFlags", Kind.QUERY),
    _rpc("settings.v1.SettingsService/Get", Kind.QUERY),
    _rpc("settings.v1.SettingsService/Set", Kind.ADMIN),
    _rpc("settings.v1.SettingsService/Delete", Kind.ADMIN),
    _rpc("adhocprofiles.v1.AdHocProfileService/Upload", Kind.PUSH),
    *(_rpc(f"adhocprofiles.v1.AdHocProfileService/{method}", Kind.QUERY) for method in ("Get", "List", "Diff")),
    _rpc("debuginfo.v1alpha1.DebuginfoService/ShouldInitiateUpload", Kind.PUSH),
    _rpc("debuginfo.v1alpha1.DebuginfoService/UploadFinished", Kind.PUSH),
    Row("debuginfo.v1alpha1.DebuginfoService/Upload/<str:build_id>", "POST", Kind.PUSH),
    _rpc("debuginfo.v1alpha1.DebuginfoService/ListDebuginfo", Kind.QUERY),
    _rpc("debuginfo.v1alpha1.DebuginfoService/DeleteDebuginfo", Kind.ADMIN),
    *(
        _rpc(f"vcs.v1.VCSService/{method}", Kind.KNOWN)
        for method in ("GithubApp", "GithubLogin", "GithubRefresh", "GetFile", "GetCommit", "GetCommits")
    ),
    Row("api/v1/profiles", "POST", Kind.PUSH),
    Row("api/v1/push", "POST", Kind.PUSH),
    Row("api/v1/write", "POST", Kind.PUSH),
    Row("api/v1/upload", "POST", Kind.PUSH),
    Row("api/v1/inspect", "POST", Kind.QUERY),
    Row("api/v1/inspect/function", "POST", Kind.QUERY),
    Row("api/v1/inspect/time-order", "POST", Kind.QUERY),
    Row("api/v1/profile-types", "GET", Kind.QUERY),
    Row("api/v1/labels", "GET", Kind.QUERY),
    Row("api/v1/labels/<str:name>/values", "GET", Kind.QUERY),
    Row("api/v1/series", "GET", Kind.QUERY),
    Row("api/v1/flamegraph", "GET", Kind.QUERY),
    Row("api/v1/profile", "GET", Kind.QUERY),
    Row("api/v1/timeline", "GET", Kind.QUERY),
    Row("api/v1/queries/<uuid:query>", "DELETE", Kind.QUERY),
    Row("api/v1/queries/<uuid:query>", "GET", Kind.QUERY),
    Row("api/v1/limits", "GET", Kind.QUERY),
    Row("api/v1/limits/labels", "GET", Kind.QUERY),
    Row("api/v1/tenant_limits", "GET", Kind.QUERY),
    Row("api/v1/binaries", "GET", Kind.QUERY),
    Row("api/v1/inbox", "GET", Kind.QUERY),
    Row("api/v1/inbox/hours", "GET", Kind.QUERY),
    Row("api/v1/inbox/findings", "GET", Kind.QUERY),
    Row("api/v1/history", "GET", Kind.QUERY),
    Row("api/v1/occurrences", "GET", Kind.QUERY),
    Row("api/v1/function", "GET", Kind.QUERY),
    Row("api/v1/functions", "GET", Kind.QUERY),
    Row("api/v1/calls", "GET", Kind.QUERY),
    Row("api/v1/calls/denominator", "GET", Kind.QUERY),
    Row("api/v1/running", "GET", Kind.QUERY),
    Row("api/v1/deaths", "GET", Kind.QUERY),
    Row("api/v1/checks", "GET", Kind.QUERY),
    Row("api/v1/outcomes", "GET", Kind.QUERY),
    Row("api/v1/runs", "GET", Kind.QUERY),
    Row("api/v1/releases", "GET", Kind.QUERY),
    Row("api/v1/endpoints", "GET", Kind.QUERY),
    Row("api/v1/lines", "GET", Kind.QUERY),
    Row("api/v1/heatmap", "GET", Kind.QUERY),
    Row("api/v1/costs", "GET", Kind.QUERY),
    Row("api/v1/overview", "GET", Kind.QUERY),
    Row("api/v1/incidents", "GET", Kind.QUERY),
    Row("api/v1/attention", "GET", Kind.QUERY),
    Row("api/v1/report", "GET", Kind.QUERY),
    Row("api/v1/report/diff", "GET", Kind.QUERY),
    *(
        Row(f"prometheus/api/v1/{address}", method, Kind.QUERY)
        for address, methods in (
            ("query", ("GET", "POST")),
            ("query_range", ("GET", "POST")),
            ("series", ("GET", "POST")),
            ("labels", ("GET", "POST")),
            ("label/<str:name>/values", ("GET",)),
            ("metadata", ("GET",)),
            ("status/buildinfo", ("GET",)),
            ("status/tsdb", ("GET",)),
            ("cardinality/label_names", ("GET", "POST")),
            ("cardinality/label_values", ("GET", "POST")),
            ("cardinality/active_series", ("GET", "POST")),
            ("query_exemplars", ("GET", "POST")),
            ("format_query", ("GET", "POST")),
            ("parse_query", ("GET", "POST")),
            ("read", ("POST",)),
            ("rules", ("GET", "POST")),
            ("alerts", ("GET", "POST")),
        )
        for method in methods
    ),
    Row(RULES, "GET", Kind.QUERY),
    Row(f"{RULES}/<str:namespace>", "GET", Kind.QUERY),
    Row(f"{RULES}/<str:namespace>", "POST", Kind.ADMIN, "name: none", "application/yaml"),
    Row(f"{RULES}/<str:namespace>/<path:name>", "POST", Kind.ADMIN, "name: none", "application/yaml"),
    Row(f"{RULES}/<str:namespace>", "DELETE", Kind.ADMIN),
    Row(f"{RULES}/<str:namespace>/<path:name>", "GET", Kind.QUERY),
    Row(f"{RULES}/<str:namespace>/<path:name>", "DELETE", Kind.ADMIN),
    *(Row("api/v1/alerts", method, Kind.ADMIN) for method in ("GET", "POST", "DELETE")),
    *(
        Row(f"alertmanager/api/v2/{address}", method, Kind.QUERY if method == "GET" else Kind.ADMIN)
        for address, methods in (
            ("status", ("GET",)),
            ("receivers", ("GET",)),
            ("alerts", ("GET", "POST")),
            ("alerts/groups", ("GET",)),
            ("silences", ("GET", "POST")),
            ("silence/<uuid:silence>", ("GET", "DELETE")),
        )
        for method in methods
    ),
    Row("api/v1/alerts/groups", "GET", Kind.QUERY),
    Row("api/v1/silences", "POST", Kind.ADMIN, '{"labels": {"a": "b"}, "duration": "1h"}', "application/json"),
    Row("api/v1/silences/<uuid:silence>", "DELETE", Kind.ADMIN),
    Row("api/v1/receivers", "GET", Kind.QUERY),
    Row("api/v1/receivers", "POST", Kind.ADMIN, '{"name": "new", "url": "http://chat.example"}', "application/json"),
    Row("api/v1/receivers/<str:name>", "POST", Kind.ADMIN, '{"incidents": true}', "application/json"),
    Row("api/v1/receivers/<str:name>", "DELETE", Kind.ADMIN),
    Row("api/v1/receivers/<str:name>/test", "POST", Kind.ADMIN),
    Row("api/v1/top", "GET", Kind.QUERY),
    Row("api/v1/diff", "GET", Kind.QUERY),
    Row("api/v1/diff/top", "GET", Kind.QUERY),
    Row("api/v1/compare", "GET", Kind.QUERY),
    Row("api/v1/export", "GET", Kind.QUERY),
    Row("pyroscope/render", "GET", Kind.QUERY),
    Row("pyroscope/render-diff", "GET", Kind.QUERY),
    Row("pyroscope/label-values", "GET", Kind.QUERY),
    _rpc("mcp", Kind.QUERY),
    Row("api/v1/tokens", "GET", Kind.ADMIN),
    Row("api/v1/tokens", "POST", Kind.ADMIN),
    Row("api/v1/tokens/<str:prefix>", "DELETE", Kind.ADMIN),
    Row("api/v1/tokens/<str:prefix>/take-over", "POST", Kind.ADMIN),
    Row("api/v1/deletions", "GET", Kind.ADMIN),
    Row("api/v1/deletions", "POST", Kind.ADMIN),
    Row("api/v1/whoami", "GET", Kind.KNOWN),
    Row("api/v1/whoami/tenant", "POST", Kind.KNOWN),
    Row("api/v1/audit", "GET", Kind.STAFF),
    Row("api/v1/ring", "GET", Kind.STAFF),
    Row("api/v1/ring/history", "GET", Kind.STAFF),
    Row("api/v1/ring/audit", "GET", Kind.STAFF),
    Row("api/v1/ring/shard", "GET", Kind.STAFF),
    Row("api/v1/ring/owners", "GET", Kind.STAFF),
    *(
        Row(f"{_INSTANCE}/{action}", method, Kind.STAFF)
        for action, methods in (
            ("read-only", ("GET", "POST", "DELETE")),
            ("flush", ("POST",)),
            ("prepare-shutdown", ("GET", "POST", "DELETE")),
            ("unregister-on-shutdown", ("GET", "PUT", "DELETE")),
            ("shutdown", ("POST",)),
            ("restart", ("POST",)),
            ("forget", ("POST",)),
        )
        for method in methods
    ),
    Row(f"{_INSTANCE}/forecast", "GET", Kind.STAFF),
    Row("api/v1/health", "GET", Kind.OPEN),
    Row("api/v1/status", "GET", Kind.STAFF),
    Row("api/v1/status/queries", "GET", Kind.STAFF),
    Row("api/v1/status/queries/<uuid:query>", "DELETE", Kind.STAFF),
    Row("api/v1/status/config", "GET", Kind.STAFF),
    Row("api/v1/status/config/diff", "GET", Kind.STAFF),
    Row("api/v1/status/config/default", "GET", Kind.STAFF),
    Row("api/v1/status/buildinfo", "GET", Kind.KNOWN),
    Row("api/v1/openapi.json", "GET", Kind.KNOWN),
    Row("api/docs", "GET", Kind.KNOWN_PAGE),
    Row(r"^(?:api|prometheus)/[\s\S]*$", "GET", Kind.KNOWN),
    Row("ready", "GET", Kind.OPEN),
    Row("ready/pages", "GET", Kind.OPEN),
    Row("healthz", "GET", Kind.OPEN),
    Row("metrics", "GET", Kind.STAFF),
    Row("", "GET", Kind.KNOWN_PAGE),
    Row("aside", "POST", Kind.QUERY, "finding=x", "application/x-www-form-urlencoded"),
    Row("inbox", "GET", Kind.KNOWN_PAGE),
    Row("explore", "GET", Kind.KNOWN_PAGE),
    Row("diff", "GET", Kind.KNOWN_PAGE),
    Row("upload", "GET", Kind.KNOWN_PAGE),
    Row("start", "GET", Kind.KNOWN_PAGE),
    Row("limits", "GET", Kind.KNOWN_PAGE),
    Row("overview", "GET", Kind.KNOWN_PAGE),
    Row("service", "GET", Kind.KNOWN_PAGE),
    Row("endpoint", "GET", Kind.KNOWN_PAGE),
    Row("incidents", "GET", Kind.KNOWN_PAGE),
    Row("destinations", "POST", Kind.ADMIN, "destination=x:1&name=x", "application/x-www-form-urlencoded"),
    Row("libraries", "GET", Kind.KNOWN_PAGE),
    Row("report", "GET", Kind.QUERY_PAGE),
    Row("report/diff", "GET", Kind.QUERY_PAGE),
    Row("alerts", "GET", Kind.KNOWN_PAGE),
    Row("tokens", "GET", Kind.KNOWN_PAGE),
    Row("graph", "GET", Kind.KNOWN_PAGE),
    Row("status", "GET", Kind.STAFF_PAGE),
    Row("ring", "GET", Kind.STAFF_PAGE),
    Row("ring", "POST", Kind.STAFF, "forget=a", "application/x-www-form-urlencoded"),
    Row("accounts/login/", "GET", Kind.OPEN),
    Row("accounts/password/", "GET", Kind.USER_PAGE),
    Row("accounts/logout/", "POST", Kind.KNOWN),
    Row("admin/", "GET", Kind.ADMIN_SITE),
    Row("admin/ingest/apitoken/", "GET", Kind.ADMIN_SITE),
    Row("admin/ingest/auditentry/", "GET", Kind.ADMIN_SITE),
]


def routes(resolver: URLResolver | None = None, before: str = "") -> Iterator[tuple[str, URLPattern]]:
    """Yield every route of the site with its pattern, except the admin's routes, which Django protects as a whole."""
    for entry in (resolver or get_resolver()).url_patterns:
        route = before + str(entry.pattern)
        if isinstance(entry, URLPattern):
            yield route, entry
        elif entry.app_name != "admin":
            yield from routes(entry, route)


def admin_paths() -> list[str]:
    """Return an example URL of every route of the admin."""
    (admin,) = [entry for entry in get_resolver().url_patterns if getattr(entry, "app_name", "") == "admin"]
    found = []
    for route, _ in routes(admin, "/admin/"):
        path = re.sub(r"<path:\w+>", "1", route)
        found.append(re.sub(r"<[\w:]+>", "1", path) if "^" not in path else "/admin/auth/")
    return found


def methods_of(pattern: URLPattern) -> set[str]:
    """Return the HTTP methods that a class-based view implements, or nothing for a function view."""
    view = getattr(pattern.callback, "cls", None)
    served = {"get", "post", "put", "patch", "delete"}
    return set() if view is None else {name.upper() for name in served if callable(getattr(view, name, None))}
