"""REST endpoints for the source locations of functions and their values per line."""

from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from django.http import HttpResponse
from drf_spectacular.utils import extend_schema
from rest_framework import serializers
from rest_framework.request import Request

from ingest.api.http.json_responses import about_values
from ingest.api.rest import serializers as shapes
from ingest.api.rest.fields import CountField
from ingest.api.rest.view import ApiView
from ingest.profiles.reasons import Rejection
from ingest.profiles.repositories import LABEL_REVISION, RepositoryRule, parse_repositories
from ingest.profiles.stacks.function_lines import SourceLine, lines_of_function
from ingest.profiles.stacks.function_locations import function_places
from ingest.profiles.stacks.source_listings import Listing, listings_of_function
from ingest.querier.source_code import labels_to_query, repository_of_series, values_by_recency
from ingest.querier.types import Selection
from ingest.wiring import processes
from ingest.wiring.tenants import get_limits
from phlareweb.common.profiles.source_links import Repository, source_address

#: Number of time steps used to find the newest revision in a range.
_REVISION_STEPS: Final = 200
#: The default limit for the lines of a function.
MAX_LINES: Final = 200


class FunctionQuery(shapes.SampleQuery):
    """A query for the lines of a function."""

    function = serializers.CharField(max_length=4096, trim_whitespace=False, help_text="Name of the function.")
    limit = CountField(
        required=False,
        default=MAX_LINES,
        min_value=1,
        max_value=10_000,
        help_text="Maximum number of lines to return.",
    )


class SourceLineResponse(serializers.Serializer):
    """One line of a function."""

    file = serializers.CharField(help_text="Path of the source file as recorded in the profiles. Empty if unknown.")
    line = serializers.IntegerField(help_text="Line number, or 0 if unknown.")
    self_value = serializers.IntegerField()
    total_value = serializers.IntegerField(
        help_text="Value of this line including its callees. A stack with recursion counts once."
    )
    url = serializers.CharField(allow_null=True, help_text="URL of the line in its source repository. Null if unknown.")


class ListedLineResponse(serializers.Serializer):
    """One line of a listing."""

    line = serializers.IntegerField(help_text="Line number, or 0 if unknown.")
    text = serializers.CharField(allow_null=True, help_text="Source text. Null if the profiles do not contain it.")
    self_value = serializers.IntegerField()
    total_value = serializers.IntegerField()
    url = serializers.CharField(
        allow_null=True, help_text="URL of the line. Null if unknown, or if the profiles come from several revisions."
    )


class ListingResponse(serializers.Serializer):
    """A function's values per line, for one version of its source code.

    Samples that match no source code are grouped into one listing per file.
    """

    file = serializers.CharField()
    assumed_value = serializers.IntegerField(
        help_text="The part of the total that comes from profiles without source text, matched by line number."
    )
    self_value = serializers.IntegerField()
    total_value = serializers.IntegerField()
    lines = ListedLineResponse(many=True)


class FunctionResponse(shapes.ValuesResponse):
    """A function and its lines."""

    self_value = serializers.IntegerField()
    total_value = serializers.IntegerField(
        help_text="Value of the function including its callees. A stack with recursion counts once."
    )
    whole = serializers.IntegerField(
        help_text="Total value of the matching profiles. Divide by this value to compute shares."
    )
    revision = serializers.CharField(
        help_text="Newest profiled source revision. Source links point to this revision. Empty if unknown."
    )
    lines = SourceLineResponse(
        many=True, help_text="The source lines with the largest values, sorted by file and line number."
    )
    listings = ListingResponse(
        many=True,
        help_text="The lines with their source text. Each version of the text has its own listing, largest first.",
    )
    has_repository = serializers.BooleanField(help_text="Whether all matching profiles have the same known repository.")
    release_label = serializers.CharField(help_text="The label whose values are listed in `releases`.")
    releases = serializers.ListField(
        child=serializers.CharField(), help_text="The releases of the matching profiles, most recently profiled first."
    )


class FunctionView(ApiView):
    """Values per source line of a function."""

    @extend_schema(
        operation_id="function",
        parameters=[FunctionQuery],
        responses={200: FunctionResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """Return the value of each line of a function, with links to the repository of its service."""
        query = self.read_query(FunctionQuery)
        selection = _selection(self.tenants(), query)
        with_function = replace(selection, choice=replace(selection.choice, function=query["function"]))
        merged = processes.get_querier().merge_by_location(with_function)
        found = lines_of_function(merged.value, query["function"], query["limit"])
        origin = _origin(selection) if found.lines else _CodeOrigin()
        repository = origin.repository
        listings = listings_of_function(merged.value, query["function"], query["limit"])
        return self.result_response(
            merged,
            **about_values(query["profile_type"]),
            self_value=found.self_value,
            total_value=found.total_value,
            whole=found.whole,
            revision=repository.revision if repository is not None else "",
            lines=[_line(line, repository) for line in found.lines],
            listings=[
                listing_document(listing, repository if origin.is_one_revision else None) for listing in listings
            ],
            has_repository=repository is not None,
            release_label=origin.release_label,
            releases=origin.releases,
        )


class FunctionsResponse(shapes.QueryResponse):
    """Functions with their source locations."""

    files = serializers.ListField(
        child=serializers.CharField(), help_text="Paths of the source files as recorded in the profiles."
    )
    functions = serializers.ListField(
        child=serializers.ListField(),
        help_text=(
            "One entry per function whose source file is known: the name, an index into `files`, and the line "
            "number (0 if unknown)."
        ),
    )


class FunctionsView(ApiView):
    """Source locations of functions."""

    @extend_schema(
        operation_id="functions",
        parameters=[shapes.SampleQuery],
        responses={200: FunctionsResponse, 400: shapes.ErrorResponse, 503: shapes.ErrorResponse},
    )
    def get(self, request: Request) -> HttpResponse:
        """List the functions of the matching profiles with file and line."""
        merged = processes.get_querier().merge_by_location(
            _selection(self.tenants(), self.read_query(shapes.SampleQuery))
        )
        places = function_places(merged.value.symbols)
        files = {file: index for index, file in enumerate(dict.fromkeys(file for _, file, _ in places))}
        return self.result_response(
            merged, files=list(files), functions=[(name, files[file], line) for name, file, line in places]
        )


def _selection(tenants: tuple[str, ...], query: dict[str, Any]) -> Selection:
    start_ms, end_ms = query["range_ms"]
    return Selection(tenants, query["matchers"], query["profile_type"], start_ms, end_ms, query["choice"])


@dataclass(frozen=True, slots=True)
class _CodeOrigin:
    """The repository and the releases that the queried profiles come from."""

    repository: Repository | None = None
    is_one_revision: bool = True
    release_label: str = ""
    releases: tuple[str, ...] = ()


def _origin(selection: Selection) -> _CodeOrigin:
    rules: list[RepositoryRule] = []
    for tenant in selection.tenants:
        of_tenant = parse_repositories(get_limits(tenant).source_repositories)
        rules.extend(() if isinstance(of_tenant, Rejection) else of_tenant)
    step_ms = max(1, (selection.end_ms - selection.start_ms) // _REVISION_STEPS)
    every = replace(selection, adds_up=True)  # only timestamps are needed, so gauges need no averaging
    label = get_limits(selection.tenants[0]).release_label or LABEL_REVISION
    names = tuple(dict.fromkeys((*labels_to_query(rules), label)))
    found = processes.get_querier().select_series(every, step_ms, names, None, False)
    # The first point covers the step before the range.
    series = [line for line in found.value if line.timestamps_ms[-1] > selection.start_ms] or found.value
    revisions = values_by_recency(series, LABEL_REVISION)
    if len(revisions) > len(values_by_recency(series, label)):
        label = LABEL_REVISION
    releases = tuple(values_by_recency(series, label))
    return _CodeOrigin(repository_of_series(series, rules), len(revisions) <= 1, label, releases)


def listing_document(listing: Listing, repository: Repository | None) -> dict[str, Any]:
    """Return a listing as JSON, with links if ``repository`` is given."""
    document = asdict(listing)
    for line in document["lines"]:
        line["url"] = None if repository is None else source_address(repository, listing.file, line["line"])
    return document


def _line(line: SourceLine, repository: Repository | None) -> dict[str, Any]:
    url = None if repository is None else source_address(repository, line.file, line.line)
    return {**asdict(line), "url": url}
