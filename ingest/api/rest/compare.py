"""REST endpoint that compares two selections with a significance test."""

from typing import Any

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import about_values
from ingest.api.rest.export_serializers import DiffQuery
from ingest.api.rest.fields import PercentageField
from ingest.api.rest.measures import change_fields, mean_fields
from ingest.api.rest.serializers import ErrorResponse, ValuesResponse
from ingest.api.rest.view import ApiView
from ingest.insights.releases.analysis.comparison import ChangeKind, ComparisonVerdict
from ingest.insights.releases.analysis.documents import comparison_document
from ingest.insights.releases.function_comparer import FunctionComparer
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.metrics import get_comparer


class CompareQuery(DiffQuery):
    """Two queries to compare. The left one is the baseline."""

    smallest_change = PercentageField(
        required=False,
        default=1.0,
        min_value=0.1,
        max_value=100.0,
        help_text="Smallest change to report, in percentage points.",
    )
    method = serializers.ChoiceField(
        choices=["auto", "shares"],
        default="auto",
        help_text="`shares` compares only the shares of functions, and puts no change down to the load.",
    )


class SizeResponse(serializers.Serializer):
    """Number of profiles and total value of one side."""

    profiles = serializers.IntegerField()
    total = serializers.IntegerField()


class CallerSharesResponse(serializers.Serializer):
    """A function's share of one caller's total value, on each side of the comparison."""

    caller = serializers.CharField()
    left_share = serializers.FloatField()
    right_share = serializers.FloatField()


class FindingResponse(serializers.Serializer):
    """A function whose share changed.

    A share is the function's total value divided by the total of that side of the comparison.
    """

    function = serializers.CharField()
    change = serializers.ChoiceField(choices=[kind.value for kind in ChangeKind])
    left_share = serializers.FloatField()
    right_share = serializers.FloatField()
    points = serializers.FloatField(help_text="Difference in percentage points.")
    callers = serializers.ListField(
        child=serializers.CharField(), help_text="The most expensive callers of the function."
    )
    is_certain = serializers.BooleanField(help_text="Whether the change is statistically significant.")
    is_cause = serializers.BooleanField(
        help_text=(
            "Whether this function itself caused the change. False if the change is a side effect of load, a "
            "caller or a callee."
        )
    )
    load_points = serializers.FloatField(help_text="The part of `points` that is due to a change of load.")
    is_outside_calls = serializers.BooleanField(
        help_text="Whether the function changed within the work outside calls. Always false if no calls are counted."
    )
    within = CallerSharesResponse(
        allow_null=True,
        help_text=(
            "The function's shares of its caller. Set only if the function caused a change and a change of load "
            "distorts its shares of the whole profile."
        ),
    )


class MeanCallResponse(serializers.Serializer):
    """The number of calls on one side, and their mean cost."""

    calls = serializers.IntegerField()
    warm_up_calls = serializers.IntegerField(help_text="Further calls, which were left out as a warm-up.")
    median_ns = serializers.FloatField(allow_null=True)
    p95_ns = serializers.FloatField(allow_null=True)

    def get_fields(self) -> dict[str, serializers.Field]:
        return super().get_fields() | mean_fields(lambda info: info.is_nullable)


class UpgradeResponse(serializers.Serializer):
    """A distribution, or Python itself, that the two sides imported in different versions."""

    package = serializers.CharField()
    left = serializers.CharField()
    right = serializers.CharField()


class ListedUpgradeResponse(UpgradeResponse):
    """A changed version, and whether it is blamed."""

    is_cause = serializers.BooleanField(help_text="Whether the added cost lies in this package.")


class CauseLineResponse(serializers.Serializer):
    """A line of a function."""

    function = serializers.CharField()
    file = serializers.CharField()
    line = serializers.IntegerField()


class FunctionGrowthResponse(serializers.Serializer):
    """A library function's nanoseconds or queries per call, with its callees."""

    function = serializers.CharField()
    file = serializers.CharField()
    left = serializers.FloatField()
    right = serializers.FloatField()


class MemoryChangeResponse(serializers.Serializer):
    """The process whose memory changed most. Growth takes precedence."""

    process = serializers.CharField()
    left_bytes = serializers.IntegerField()
    right_bytes = serializers.IntegerField()
    points = serializers.FloatField(help_text="The change in percent of `left_bytes`.")


class CrashesResponse(serializers.Serializer):
    """The deaths or failed runs of the right side."""

    count = serializers.IntegerField()
    cause = serializers.CharField(help_text="Of the latest: the class of an exception, or how the process ended.")
    position = serializers.CharField(help_text="Its `file:line`, if known.")


class LineCauseResponse(CauseLineResponse):
    """The line of application code or of a template that accounts for most of a change. Empty if there is none."""

    detail = serializers.CharField(help_text="The library function, SQL statement or exception class, if known.")
    caller = CauseLineResponse(allow_null=True, help_text="Set if the growth comes from one of the line's callers.")
    origin = FunctionGrowthResponse(
        allow_null=True, help_text="The function of `upgrade`, or else where new work begins, or else `deepest`."
    )
    deepest = FunctionGrowthResponse(
        allow_null=True, help_text="The deepest library function that accounts for most of the growth."
    )
    upgrade = UpgradeResponse(allow_null=True, help_text="Set if the growth lies in a package whose version changed.")


class HandlerNameResponse(serializers.Serializer):
    """Identifies a route or task."""

    label = serializers.CharField(
        help_text=(
            "The label that identifies the handler: `route`, `endpoint` or `task`. Empty in the row for all "
            "handlers together."
        )
    )
    name = serializers.CharField(help_text="The value of the label that identifies the handler.")
    method = serializers.CharField(help_text="The HTTP method; empty if the profiler does not send it.")
    variant = serializers.CharField(help_text="The part of a catch-all route, such as a page type; usually empty.")


class UncomparedHandlerResponse(HandlerNameResponse):
    """A route or task without a verdict."""

    reason = serializers.CharField()


class ScriptCostsResponse(HandlerNameResponse):
    """The number of a script's runs and their mean costs, whether or not they changed."""

    left = MeanCallResponse()
    right = MeanCallResponse()


class HandlerChangeResponse(HandlerNameResponse):
    """A route or task that changed significantly, or that is new and expensive."""

    left = MeanCallResponse()
    right = MeanCallResponse()
    is_new = serializers.BooleanField(help_text="Whether the baseline has no calls of it.")
    cause = LineCauseResponse(allow_null=True)
    query_source = serializers.CharField(help_text="The `file:line` that issues the additional queries, if known.")
    points = serializers.FloatField(
        help_text=(
            "The cost that the change adds at equal traffic. This is a percentage of all CPU time, queries, duration "
            "or SQL time, or of the handler's calls that fail, whichever percentage is largest."
        )
    )

    def get_fields(self) -> dict[str, serializers.Field]:
        return super().get_fields() | change_fields()


class CompareResponse(ValuesResponse):
    """Changes between two selections, and their causes."""

    sentence = serializers.CharField()
    lines = serializers.ListField(
        child=serializers.CharField(), help_text="The summary, with one line per changed route or task."
    )
    named = serializers.ListField(
        child=serializers.CharField(), help_text="The functions that the summary sentence mentions, in order."
    )
    verdict = serializers.ChoiceField(choices=[verdict.value for verdict in ComparisonVerdict])
    why_unsure = serializers.CharField(
        help_text="Why the verdict is `unsure`. Beside another verdict: why a further regression cannot be ruled out."
    )
    may_be_worse = serializers.BooleanField(help_text="Whether a regression that is not reported cannot be ruled out.")
    caveat = serializers.CharField(help_text="What the comparison could not judge or rule out.")
    per_call = serializers.BooleanField(help_text="Whether routes and tasks were compared by their cost per call.")
    why_not_per_call = serializers.CharField(help_text="Why CPU time could not be compared per call, if it could not.")
    handlers = HandlerChangeResponse(many=True, help_text="Up to 50 changed routes and tasks, the worst first.")
    not_compared = UncomparedHandlerResponse(many=True)
    discounted = UncomparedHandlerResponse(many=True, help_text="Their time at least doubled, but that does not count.")
    undecided = UncomparedHandlerResponse(
        many=True, help_text="They differ widely, and that was neither confirmed nor explained."
    )
    scripts = ScriptCostsResponse(many=True, help_text="Up to 50 scripts that have runs on both sides.")
    left = SizeResponse()
    right = SizeResponse()
    findings = FindingResponse(
        many=True,
        help_text=(
            "Up to 50 changed functions. Functions that caused a change come first, followed by the other "
            "functions with the largest changes."
        ),
    )
    memory = MemoryChangeResponse(allow_null=True, help_text="Set if the memory of a process decides the verdict.")
    crashes = CrashesResponse(allow_null=True, help_text="Set if the right side only crashed. The verdict is `slower`.")
    upgrades = ListedUpgradeResponse(many=True)
    upgrade_sentence = serializers.CharField(help_text="Lists up to ten of `upgrades`.")
    smallest_change_points = serializers.FloatField()


class CompareView(ApiView):
    """Find functions that got slower, and the causes."""

    @extend_schema(
        operation_id="compare",
        parameters=[CompareQuery],
        responses={200: CompareResponse, 400: ErrorResponse, 503: ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the routes, tasks and functions that changed between two selections.

        Each entry says whether the change is significant, and whether the function is a cause of the difference.
        """
        query = self.read_query(CompareQuery)
        left, right = (_selection(self.tenants(), query[side]) for side in ("left", "right"))
        smallest_change = query["smallest_change"] / 100
        if query["method"] == "shares":
            result = FunctionComparer(processes.get_querier()).compare(left, right, smallest_change, by_shares=True)
        else:
            result = get_comparer().compare(left, right, smallest_change)
        return self.result_response(
            result,
            **comparison_document(result.value, query["left"]["profile_type"], smallest_change),
            **about_values(query["left"]["profile_type"]),
            smallest_change_points=query["smallest_change"],
        )


def _selection(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    return Selection(tenants, query["matchers"], query["profile_type"], *query["range_ms"])
