"""The cardinality APIs of Prometheus and Mimir: series counts by metric, label and value."""

from collections import Counter, defaultdict
from collections.abc import Mapping
from typing import Any, Final

from django.http import HttpResponse
from drf_spectacular.utils import OpenApiParameter, extend_schema
from rest_framework.request import Request

from ingest.api.http.json_responses import json_response
from ingest.api.prometheus import responses, serializers
from ingest.api.prometheus.names import unescaped
from ingest.api.prometheus.view import LIMIT, BadParameterError, PrometheusView, both, parse_series_selector
from ingest.profiles.labels.selector import METRIC_NAME_LABEL
from ingest.promql.series import Labels

#: Default list length for Prometheus' TSDB status; default and maximum for Mimir's endpoints.
_TOP_OF_STATUS, _TOP, _MAX_LIMIT = 10, 20, 500
#: A series is active for this long after its last sample, as in Mimir.
_ACTIVE_MS: Final = 20 * 60_000


class _CountView(PrometheusView):
    """Base view for counting stored series. Metrics derived from profiles are not stored, so they are not counted."""

    def active(self, request: Request, text: str) -> list[Labels]:
        """Return the label sets of the active series that match the selector ``text``."""
        return sorted(self.source().stored.label_sets(parse_series_selector(text), *self.bounds(request, _ACTIVE_MS)))

    def top(self, request: Request) -> int:
        """Return the validated ``limit`` parameter."""
        wanted = self.limit(request, default=_TOP)
        if not 0 < wanted <= _MAX_LIMIT:
            raise BadParameterError(f"invalid parameter 'limit': must be from 1 to {_MAX_LIMIT}")
        return wanted


class TsdbStatusView(_CountView):
    """Prometheus' TSDB status."""

    @extend_schema(
        operation_id="prometheusTsdbStatus", parameters=[LIMIT], responses={200: serializers.PrometheusResponse}
    )
    def get(self, request: Request) -> HttpResponse:
        """Count the active series by metric, by label and by label value. The largest counts come first."""
        found, top = self.active(request, "{}"), self.limit(request) or _TOP_OF_STATUS
        pairs = Counter(pair for labels in found for pair in labels)
        start_ms, end_ms = self.bounds(request, _ACTIVE_MS)
        bytes_of: Counter[str] = Counter()
        for name, value in pairs:
            bytes_of[name] += len(value.encode("utf-8", "replace"))
        metrics = {value: count for (name, value), count in pairs.items() if name == METRIC_NAME_LABEL}
        lists = {
            "seriesCountByMetricName": metrics,
            "labelValueCountByLabelName": Counter(name for name, _ in pairs),
            "memoryInBytesByLabelName": bytes_of,
            "seriesCountByLabelValuePair": {f"{name}={value}": count for (name, value), count in pairs.items()},
        }
        head = {"numSeries": len(found), "numLabelPairs": len(pairs), "minTime": start_ms, "maxTime": end_ms}
        stats = {name: _entries(counts, top, "name", "value") for name, counts in lists.items()}
        return responses.success({"headStats": head, **stats})


class LabelNamesCountView(_CountView):
    """Number of values of each label."""

    @extend_schema(
        operation_id="cardinalityLabelNames",
        parameters=[OpenApiParameter("selector"), LIMIT],
        responses={200: serializers.CardinalityResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Count the distinct values of each label in the active series. The largest counts come first."""
        pairs = {
            pair
            for labels in self.active(request, self.request_parameters(request).get("selector", "{}"))
            for pair in labels
        }
        counts = Counter(name for name, _ in pairs)
        shown = _entries(counts, self.top(request), "label_name", "label_values_count")
        return json_response(
            {"label_values_count_total": len(pairs), "label_names_count": len(counts), "cardinality": shown}
        )

    post = both(get)


class LabelValuesCountView(_CountView):
    """Number of series per label value."""

    @extend_schema(
        operation_id="cardinalityLabelValues",
        parameters=[OpenApiParameter("label_names[]", many=True, required=True), OpenApiParameter("selector"), LIMIT],
        responses={200: serializers.CardinalityResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Count the active series for each value of the given labels. The largest counts come first."""
        names = [unescaped(name) for name in self.request_parameters(request).getlist("label_names[]")]
        if not names:
            raise BadParameterError("'label_names[]' param is required")
        found = self.active(request, self.request_parameters(request).get("selector", "{}"))
        counts: dict[str, Counter[str]] = defaultdict(Counter)
        for name, value in (pair for labels in found for pair in labels if pair[0] in names):
            counts[name][value] += 1
        top = self.top(request)
        shown = [
            {
                "label_name": name,
                "label_values_count": len(values),
                "series_count": values.total(),
                "cardinality": _entries(values, top, "label_value", "series_count"),
            }
            for name, values in sorted(counts.items())
        ]
        return json_response({"series_count_total": len(found), "labels": shown})

    post = both(get)


class ActiveSeriesView(_CountView):
    """Active series."""

    @extend_schema(
        operation_id="cardinalityActiveSeries",
        parameters=[OpenApiParameter("selector", required=True)],
        responses={200: serializers.CardinalityResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the active series that a selector matches."""
        text = self.request_parameters(request).get("selector")
        if not text:
            raise BadParameterError("'selector' param is required")
        return json_response({"data": [dict(labels) for labels in self.active(request, text)]})

    post = both(get)


def _entries(counts: Mapping[str, int], top: int, name: str, value: str) -> list[dict[str, Any]]:
    """Return the largest counts as a list of objects. Ties are sorted by name.

    ``top`` is the number of entries. ``name`` and ``value`` are the keys to use in each object.
    """
    ordered = sorted(counts.items(), key=lambda item: (-item[1], item[0]))
    return [{name: key, value: count} for key, count in ordered[:top]]
