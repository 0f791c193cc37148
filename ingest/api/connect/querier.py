"""querier.v1.QuerierService: the endpoint that Grafana and profilecli read through."""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

from google.protobuf.message import Message

from ingest.api.connect.responses import NamesBody, SeriesBody
from ingest.api.connect.selection import all_of
from ingest.api.connect.stacktraces import (
    diff,
    select_merge_profile,
    select_merge_span_profile,
    select_merge_stacktraces,
)
from ingest.api.connect.timelines import select_heatmap, select_series
from ingest.api.connect.unknown_fields import check_unknown_fields
from ingest.api.label_names import shown_label_names, wants_utf8
from ingest.api.proto import querier_pb2
from ingest.api.rpc.codec import MessageBody
from ingest.api.rpc.errors import invalid
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.profiles.labels.labels import LABEL_PROFILE_TYPE
from ingest.profiles.labels.selector import Matcher
from ingest.querier.types import DataStats, Selection
from ingest.wiring import processes
from phlareweb.common.proto import types_pb2

SERVICE = "querier.v1.QuerierService"

#: The range (Unix milliseconds) that Grafana's health check queries. The range has no data, but the query must succeed,
#: because Grafana treats any error as a broken data source.
_HEALTH_CHECK = (1000, 4000)


def profile_types(call: RpcCall, request: querier_pb2.ProfileTypesRequest) -> RpcResponse:
    """List the profile types with data in the range."""
    if (request.start, request.end) == _HEALTH_CHECK:
        return RpcResponse(MessageBody(querier_pb2.ProfileTypesResponse()))
    result = processes.get_querier().profile_types(call.tenants, request.start, request.end)
    response = querier_pb2.ProfileTypesResponse()
    for profile_type in result.value:
        response.profile_types.add(
            ID=profile_type.id,
            name=profile_type.name,
            sample_type=profile_type.sample_type,
            sample_unit=profile_type.sample_unit,
            period_type=profile_type.period_type,
            period_unit=profile_type.period_unit,
        )
    return RpcResponse(MessageBody(response), result.sources)


def label_names(call: RpcCall, request: types_pb2.LabelNamesRequest) -> RpcResponse:
    """List the label names of the matching series. UTF-8 names are included only if the client opts in."""
    utf8 = _utf8(call)
    result = processes.get_querier().label_names(_selection(call, request))
    return RpcResponse(NamesBody(shown_label_names(result.value, utf8)), result.sources)


def label_values(call: RpcCall, request: types_pb2.LabelValuesRequest) -> RpcResponse:
    """List the values of one label over the matching series."""
    if not request.name:
        raise invalid("name is missing. Set it to the name of a label.")
    result = processes.get_querier().label_values(_selection(call, request), request.name)
    return RpcResponse(NamesBody(result.value), result.sources)


def series(call: RpcCall, request: querier_pb2.SeriesRequest) -> RpcResponse:
    """List the distinct label sets of the matching series, with only the labels that the request names."""
    utf8 = _utf8(call)
    selection = _selection(call, request)
    result = processes.get_querier().series(selection, tuple(request.label_names))
    names = {name for labels in result.value for name, _ in labels}
    return RpcResponse(SeriesBody(result.value, frozenset(shown_label_names(names, utf8))), result.sources)


def _selection(call: RpcCall, request: Any) -> Selection:
    return Selection(call.tenants, all_of(request.matchers), None, request.start, request.end)


def _utf8(call: RpcCall) -> bool:
    wanted = wants_utf8(call.accept)
    if wanted is None:
        raise invalid("The Accept header cannot be read.")
    return wanted


def get_profile_stats(call: RpcCall, _request: types_pb2.GetProfileStatsRequest) -> RpcResponse:
    """Return whether the tenant has any profiles, and the timestamps of the oldest and newest."""
    result = processes.get_querier().extent(call.tenant)
    response = types_pb2.GetProfileStatsResponse(data_ingested=result.value is not None)
    if result.value is not None:
        response.oldest_profile_time = result.value.oldest_ms
        response.newest_profile_time = result.value.newest_ms
    return RpcResponse(MessageBody(response), result.sources)


def analyze_query(call: RpcCall, request: querier_pb2.AnalyzeQueryRequest) -> RpcResponse:
    """Estimate how much data a query would read. In ``query``, the metric name may be a profile type."""
    matchers = tuple(_with_type(selector) for selector in all_of([request.query])) if request.query.strip() else ()
    result = processes.get_querier().cost(Selection(call.tenants, matchers, None, request.start, request.end))
    cost = result.value
    scopes = [_scope("Short term storage", cost.ingesters), _scope("Long term storage", cost.bucket)]
    impact = querier_pb2.QueryImpact(
        total_bytes_in_time_range=cost.ingesters.size_bytes + cost.bucket.size_bytes,
        total_queried_series=cost.series,
        deduplication_needed=cost.has_replicas,
    )
    response = querier_pb2.AnalyzeQueryResponse(query_scopes=scopes, query_impact=impact)
    return RpcResponse(MessageBody(response), result.sources)


def _scope(name: str, held: DataStats) -> querier_pb2.QueryScope:
    """Build a QueryScope. All bytes are reported as profile bytes, because index and symbols share the same files."""
    return querier_pb2.QueryScope(
        component_type=name,
        component_count=held.sources,
        block_count=held.parts,
        series_count=held.series,
        profile_count=held.profiles,
        sample_count=held.samples,
        profile_bytes=held.size_bytes,
    )


def _with_type(matcher: Matcher) -> Matcher:
    """Convert a ``__name__`` matcher into a profile type matcher if its value is a profile type.

    A value counts as a profile type if it contains a colon.
    """
    is_type = matcher.name == "__name__" and matcher.op == "=" and ":" in matcher.value
    return replace(matcher, name=LABEL_PROFILE_TYPE) if is_type else matcher


def _rpc[RequestT: Message](
    method: str, request_type: type[RequestT], handler: Callable[[RpcCall, RequestT], RpcResponse]
) -> Rpc[RequestT]:
    return Rpc(f"{SERVICE}/{method}", request_type, handler, check=check_unknown_fields)


RPCS: tuple[Rpc[Any], ...] = (
    _rpc("ProfileTypes", querier_pb2.ProfileTypesRequest, profile_types),
    _rpc("LabelNames", types_pb2.LabelNamesRequest, label_names),
    _rpc("LabelValues", types_pb2.LabelValuesRequest, label_values),
    _rpc("Series", querier_pb2.SeriesRequest, series),
    _rpc("SelectMergeStacktraces", querier_pb2.SelectMergeStacktracesRequest, select_merge_stacktraces),
    _rpc("SelectMergeSpanProfile", querier_pb2.SelectMergeSpanProfileRequest, select_merge_span_profile),
    _rpc("SelectHeatmap", querier_pb2.SelectHeatmapRequest, select_heatmap),
    _rpc("SelectMergeProfile", querier_pb2.SelectMergeProfileRequest, select_merge_profile),
    _rpc("GetProfileStats", types_pb2.GetProfileStatsRequest, get_profile_stats),
    _rpc("AnalyzeQuery", querier_pb2.AnalyzeQueryRequest, analyze_query),
    _rpc("Diff", querier_pb2.DiffRequest, diff),
    _rpc("SelectSeries", querier_pb2.SelectSeriesRequest, select_series),
)
