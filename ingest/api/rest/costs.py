"""REST endpoint for the CPU cost of libraries and functions across all services."""

from dataclasses import asdict
from typing import Any, Final

from django.conf import settings
from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.rest import serializers as shapes
from ingest.api.rest.view import ApiView
from ingest.insights.service_stats.libraries import read_costs
from ingest.profiles.cost_filter import CostFilter, CostView
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.costs import Cost, CostQuery, monthly
from ingest.querier.types import Selection
from ingest.wiring.calls import get_page_reader

MAX_ROWS: Final = 1000
#: The API's name for the unnamed library. An empty string would mean that no library is selected.
UNKNOWN_LIBRARY: Final = "unknown"


class CostsQuery(shapes.RangeQuery):
    """Parameters of a cost query.

    The query lists either all libraries or functions, or the details of one library or function.
    """

    default_seconds = 86_400
    service = serializers.CharField(required=False, trim_whitespace=False, help_text="Include only this service.")
    by = serializers.ChoiceField(
        ["library", "function"],
        default="library",
        help_text="Whether to list libraries or functions. Ignored if `library` is given.",
    )
    library = serializers.CharField(
        required=False,
        trim_whitespace=False,
        help_text=(
            "Name of one of the listed libraries, such as `python:json`. The response then lists the library's "
            "services, functions and callers."
        ),
    )
    function = serializers.CharField(
        required=False,
        trim_whitespace=False,
        help_text="Name of a function in `library`. The response then lists the function's services and callers.",
    )
    order = serializers.ChoiceField(["self", "total"], default="self", help_text="The value to sort by, descending.")
    limit = serializers.IntegerField(
        default=100, min_value=1, max_value=MAX_ROWS, help_text="Maximum number of rows in each list."
    )

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        if "function" in attrs and "library" not in attrs:
            raise serializers.ValidationError(
                {"function": "requires the parameter `library`, as listed with by=function."}
            )
        if "library" not in attrs and (attrs["by"], attrs["order"]) == ("function", "total"):
            raise serializers.ValidationError(
                {
                    "order": (
                        "the list of all functions can only be sorted by self time. To sort by total time, choose a "
                        "library."
                    )
                }
            )
        return attrs


def cost_query(tenants: tuple[str, ...], params: dict[str, Any]) -> CostQuery:
    """Build a query from validated :class:`CostsQuery` parameters."""
    matchers = (Matcher(LABEL_SERVICE_NAME, "=", params["service"]),) if "service" in params else ()
    if "library" in params:
        library = "" if params["library"] == UNKNOWN_LIBRARY else params["library"]
        choice = CostFilter(CostView.CALLS, library, params.get("function"))
    else:
        choice = CostFilter(CostView.FUNCTIONS if params["by"] == "function" else CostView.LIBRARIES)
    selection = Selection(tenants, matchers, None, *params["range_ms"])
    return CostQuery(selection, choice, params["order"], params["limit"])


class CostResponse(serializers.Serializer):
    """The cost of a library, function, service or caller. The cores of a service cover its own period."""

    library = serializers.CharField(help_text="`language:name`, or `unknown`.")
    function = serializers.CharField(
        help_text="In the row of a service: the function with the most self time in that service."
    )
    self_cores = serializers.FloatField(
        help_text="CPU cores that the library or function used in its own code, excluding callees."
    )
    total_cores = serializers.FloatField(help_text="CPU cores used, including callees. Each stack counts once.")
    self_per_month = serializers.FloatField(
        allow_null=True, help_text="Monthly cost of `self_share`. Null if `PHLARE_CORE_HOUR_PRICE` is not set."
    )
    total_per_month = serializers.FloatField(allow_null=True)
    self_share = serializers.FloatField(help_text="Self time as a fraction of the CPU time of all services.")
    total_share = serializers.FloatField()
    services = serializers.IntegerField(
        allow_null=True, help_text="Number of services that run this code. Null with `by=function`."
    )
    service = serializers.CharField(
        help_text="The service that spends the most CPU time on this code. Empty with `by=function`."
    )
    profile_type = serializers.CharField(help_text="Profile type of the CPU time of `service`.")


class CallerResponse(serializers.Serializer):
    """A caller of the selected library or function.

    The values of all callers add up to the total of that library or function.
    """

    function = serializers.CharField(
        help_text="Name of the calling function. Empty for stacks whose root is the selected library or function."
    )
    total_cores = serializers.FloatField(help_text="CPU cores used by calls from this caller.")
    total_per_month = serializers.FloatField(allow_null=True)
    services = serializers.IntegerField()
    service = serializers.CharField(help_text="The service that spends the most CPU time on calls from this caller.")
    profile_type = serializers.CharField()


class CostsResponse(shapes.QueryResponse):
    """The CPU costs of libraries, functions, services or callers, depending on the query."""

    from_ms = serializers.IntegerField(
        help_text="Start of the range that the averages cover. This is later than `from` if the profiles begin later."
    )
    until_ms = serializers.IntegerField(help_text="Its end. This is earlier than `until` if the profiles end earlier.")
    cores = serializers.FloatField(help_text="CPU cores used by all services together.")
    service_count = serializers.IntegerField(help_text="Number of services with CPU time in the range.")
    chosen = CostResponse(
        allow_null=True,
        help_text="Totals of the selected library or function; null if none was selected or it did not run.",
    )
    is_lower_bound = serializers.BooleanField(
        help_text="With `by=function`: there were too many functions to read all, so values may be too low."
    )
    counts = serializers.DictField(
        child=serializers.IntegerField(), help_text="Number of rows in each list before `limit` was applied."
    )
    libraries = CostResponse(many=True, required=False)
    functions = CostResponse(many=True, required=False)
    services = CostResponse(many=True, required=False)
    callers = CallerResponse(many=True, required=False)


class CostsView(ApiView):
    """Libraries and functions."""

    @extend_schema(
        operation_id="costs",
        parameters=[CostsQuery],
        responses={200: CostsResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the CPU usage of libraries or functions across all services, in cores.

        If one library or function is selected, list its services and callers instead.
        """
        query = cost_query(self.tenants(), self.read_query(CostsQuery))
        found = read_costs(get_page_reader(self.tenants()), query)
        report = found.value
        lists = {name: [_row(row, report.cores) for row in cost_list.rows] for name, cost_list in report.lists.items()}
        if "callers" in lists:
            names = list(CallerResponse().fields)
            lists["callers"] = [{name: row[name] for name in names} for row in lists["callers"]]
        return self.result_response(
            found,
            from_ms=report.from_ms,
            until_ms=report.until_ms,
            cores=report.cores,
            service_count=report.service_count,
            chosen=None if report.chosen is None else _row(report.chosen, report.cores),
            is_lower_bound=report.is_lower_bound,
            counts={name: cost_list.count for name, cost_list in report.lists.items()},
            **lists,
        )


def _row(cost: Cost, all_cores: float) -> dict[str, Any]:
    price = settings.INGEST.core_hour_price
    return {
        **asdict(cost),
        "library": cost.library or UNKNOWN_LIBRARY,
        "self_per_month": monthly(cost.self_share * all_cores, price) if price else None,
        "total_per_month": monthly(cost.total_share * all_cores, price) if price else None,
    }
