"""The history of a function over REST."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import about_values
from ingest.api.rest import serializers as shapes
from ingest.api.rest.fields import PeriodField, WordsField
from ingest.api.rest.view import ApiView
from ingest.querier.history import HistoryLine, HistoryQuery
from ingest.wiring import processes
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR

#: Longest range for which the default step is one hour.
_BY_HOUR_MS = 3 * MS_PER_DAY


class HistoryQueryShape(shapes.ProfileQuery):
    """A query for the history of a function."""

    default_seconds = 30 * 86_400
    partial: Any = None  # missing hours are always reported in the response
    function = serializers.CharField(max_length=4096, trim_whitespace=False, help_text="Name of the function.")
    step = PeriodField(
        required=False,
        help_text=(
            "Interval between points, rounded up to whole hours. Default: `1h` for ranges of up to 3 days, "
            "otherwise `1d`."
        ),
    )
    group_by = WordsField(
        required=False,
        default="",
        allow_blank=True,
        help_text=(
            "Labels to group by, separated by commas. Allowed are `service_name` and the labels in "
            "`PHLARE_ROLLUP_LABELS`."
        ),
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        step_ms = attrs.get("step", MS_PER_HOUR if attrs["until"] - attrs["from"] <= _BY_HOUR_MS else MS_PER_DAY)
        attrs["step"] = max(1, -(-step_ms // MS_PER_HOUR)) * MS_PER_HOUR
        return attrs


class HistoryPointResponse(serializers.Serializer):
    """One step of a history."""

    timestamp_ms = serializers.IntegerField(help_text="Start of the step.")
    self_value = serializers.IntegerField()
    total_value = serializers.IntegerField(
        help_text="Value of the function including its callees. A stack with recursion counts once."
    )
    whole = serializers.IntegerField(
        help_text="Total value of all matching profiles. Divide the function's values by this total to compute shares."
    )
    profiles = serializers.IntegerField(help_text="Number of profiles that contain the function.")


class HistoryLineResponse(serializers.Serializer):
    """One series of a history."""

    labels = serializers.DictField(child=serializers.CharField())
    points = HistoryPointResponse(many=True)


class SpanResponse(serializers.Serializer):
    """A time range of whole hours."""

    from_ms = serializers.IntegerField()
    until_ms = serializers.IntegerField(help_text="Exclusive.")


class HistoryResponse(SpanResponse, shapes.ShownResponse):
    """The history of a function in whole hours; steps without profiles are left out."""

    unit = serializers.CharField()
    in_use = serializers.BooleanField(
        help_text="Whether the values are averages over each step, as they are for gauges such as memory in use."
    )
    step_ms = serializers.IntegerField()
    missing = SpanResponse(
        many=True,
        help_text=(
            "Hours whose roll-ups may be incomplete. Either these hours are not compacted yet, or they "
            "precede the oldest roll-ups that are stored."
        ),
    )
    repeated = SpanResponse(
        many=True,
        help_text="Hours whose profiles may be counted twice, because an ingester may have uploaded its replicas late.",
    )
    series = HistoryLineResponse(many=True)


class HistoryView(ApiView):
    """History of a function."""

    @extend_schema(
        operation_id="history",
        parameters=[HistoryQueryShape],
        responses={200: HistoryResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the hourly or daily values of a function.

        The values remain available for months after the underlying profiles have expired.
        """
        query = self.read_query(HistoryQueryShape)
        start_ms, end_ms = query["range_ms"]
        found = processes.get_history().of(
            HistoryQuery(
                self.tenants(),
                query["function"],
                query["matchers"],
                query["profile_type"],
                start_ms,
                end_ms,
                query["step"],
                shapes.comma_separated(query["group_by"]),
            )
        )
        document = {
            **about_values(query["profile_type"]),
            "step_ms": query["step"],
            "from_ms": found.span.from_ms,
            "until_ms": found.span.until_ms,
            "missing": found.missing,
            "repeated": found.repeated,
            "series": [_line(line) for line in found.lines],
        }
        return self.json_response(document)


def _line(line: HistoryLine) -> dict[str, Any]:
    return {"labels": dict(line.labels), "points": line.points}
