"""Prometheus' metadata endpoints: series, label names and values, metric metadata and build information."""

import re
from typing import Final

from django.http import HttpResponse
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request

from ingest.api.prometheus import responses, serializers
from ingest.api.prometheus.view import LIMIT, MATCH, RANGE, PrometheusView, both
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.querier.profile_metrics import METRICS

#: The Prometheus version that this API emulates. Grafana uses it to choose which features to use.
_VERSION = "2.45.0"
_ESCAPED: Final = re.compile(r"__|_([0-9A-Fa-f]{1,6})_|[^_]")
#: Profiles are listed up to this many entries beyond a ``limit``. Shorter listings are cut in sorted order.
_LIMIT_MARGIN: Final = 50_000


def unescaped(name: str) -> str:
    """Decode an escaped label name, such as ``U__http_2e_status`` for ``http.status``. Other names are returned
    unchanged.
    """
    found = list(_ESCAPED.finditer(name.removeprefix("U__")))
    if not name.startswith("U__") or sum(len(match[0]) for match in found) != len(name) - 3:
        return name
    return "".join([_character(match) for match in found])


def _character(found: re.Match[str]) -> str:
    return chr(min(int(found[1], 16), 0x10FFFF)) if found[1] else found[0][0]


def _with_margin(limit: int) -> int:
    return limit and limit + _LIMIT_MARGIN


class PrometheusSeriesView(PrometheusView):
    """Series."""

    @extend_schema(
        operation_id="prometheusSeries",
        parameters=[MATCH, *RANGE, LIMIT],
        responses={200: serializers.PrometheusResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the label sets of the selected series."""
        limit = self.limit(request)
        label_sets = self.source().label_sets(*self.selection(request), _with_margin(limit))
        return responses.limited_success(list(map(dict, label_sets)), limit)

    post = both(get)


class LabelsView(PrometheusView):
    """Names of labels."""

    @extend_schema(
        operation_id="prometheusLabels",
        parameters=[MATCH, *RANGE, LIMIT],
        responses={200: serializers.PrometheusNamesResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the names of the labels of the selected series."""
        return responses.limited_success(self.source().label_names(*self.selection(request)), self.limit(request))

    post = both(get)


class PrometheusLabelValuesView(PrometheusView):
    """Values of a label."""

    @extend_schema(
        operation_id="prometheusLabelValues",
        parameters=[MATCH, *RANGE, LIMIT],
        responses={200: serializers.PrometheusNamesResponse},
    )
    def get(self, request: Request, name: str) -> HttpResponse:
        """List the values of a label of the selected series."""
        name, limit = unescaped(name), self.limit(request)
        if name == METRIC_NAME_LABEL and not self.request_parameters(request).getlist("match[]"):
            stored = self.source().stored.label_sets([[]], *self.bounds(request), (name,))
            values = sorted({*METRICS, *(value for labels in stored for _, value in labels)})
        else:
            values = self.source().label_values(*self.selection(request), name, _with_margin(limit))
        return responses.limited_success(values, limit)


class MetadataView(PrometheusView):
    """Type, unit and description of each metric."""

    @extend_schema(
        operation_id="prometheusMetadata",
        parameters=[OpenApiParameter("metric"), LIMIT, OpenApiParameter("limit_per_metric", int)],
        responses={200: serializers.PrometheusResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the metadata of all metrics, or only of the metric given in ``metric``."""
        found = {name: [{"type": "gauge", "help": text, "unit": ""}] for name, text in METRICS.items()}
        found |= self.source().stored.metadata(*self.bounds(request))
        wanted, each = self.request_parameters(request).get("metric"), self.limit(request, "limit_per_metric")
        entries = [(name, some[: each or None]) for name, some in found.items() if not wanted or name == wanted]
        return responses.success(dict(entries[: self.limit(request) or None]))


class BuildInfoView(PrometheusView):
    """Build information."""

    @extend_schema(operation_id="prometheusBuildInfo", responses={200: serializers.PrometheusResponse})
    def get(self, _request: Request) -> HttpResponse:
        """Return the emulated Prometheus version. The `ruler_config_api` feature enables rule editing in Grafana."""
        features = {"ruler_config_api": "true"}
        return responses.success({"version": _VERSION, "application": "phlareweb", "features": features})
