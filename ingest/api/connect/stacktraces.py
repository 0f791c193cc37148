"""Querier methods that return merged stacks: flame graphs, trees, DOT graphs, pprof profiles and diffs."""

from dataclasses import replace

from ingest.api.connect.responses import FlameGraphBody, FlameGraphDiffBody, PprofBody, PprofFieldBody
from ingest.api.connect.selection import max_nodes, selection_of
from ingest.api.proto import querier_pb2
from ingest.api.rpc.codec import MessageBody
from ingest.api.rpc.errors import ConnectError, invalid
from ingest.api.rpc.method import RpcCall, RpcResponse
from ingest.api.sources import gap_sentence
from ingest.profiles.exports.dot import dot_graph
from ingest.profiles.reasons import ConnectCode
from ingest.querier.types import QueryResult, Selection
from ingest.wiring import processes

_FLAME_GRAPH = (querier_pb2.PROFILE_FORMAT_UNSPECIFIED, querier_pb2.PROFILE_FORMAT_FLAMEGRAPH)


def select_merge_stacktraces(call: RpcCall, request: querier_pb2.SelectMergeStacktracesRequest) -> RpcResponse:
    """Merge the matching profiles into a flame graph, tree, DOT graph or pprof profile, depending on ``format``."""
    _reject_async(request)
    sel, nodes = selection_of(call, request), max_nodes(request)
    match request.format:
        case querier_pb2.PROFILE_FORMAT_UNSPECIFIED | querier_pb2.PROFILE_FORMAT_FLAMEGRAPH:
            return _flamegraph(sel, nodes)
        case querier_pb2.PROFILE_FORMAT_TREE:
            tree = processes.get_querier().merge_tree(sel, nodes or 0)
            body = MessageBody(querier_pb2.SelectMergeStacktracesResponse(tree=tree.value))
            return RpcResponse(body, tree.sources, profiles_header(tree))
        case querier_pb2.PROFILE_FORMAT_DOT:
            return _dot(sel, nodes)
        case querier_pb2.PROFILE_FORMAT_PPROF:
            profile = processes.get_querier().merge_profile(sel, nodes)
            return RpcResponse(PprofFieldBody(profile.value), profile.sources, profiles_header(profile))
    raise ConnectError(ConnectCode.UNIMPLEMENTED, f"format {request.format} is not implemented.")


def select_merge_span_profile(call: RpcCall, request: querier_pb2.SelectMergeSpanProfileRequest) -> RpcResponse:
    """Merge the samples of the given spans into a flame graph or a tree."""
    sel, nodes = selection_of(call, request), max_nodes(request)
    if request.format in _FLAME_GRAPH:
        return _flamegraph(sel, nodes)
    if request.format != querier_pb2.PROFILE_FORMAT_TREE:
        raise ConnectError(
            ConnectCode.UNIMPLEMENTED, "This method does not support the requested format. Use SelectMergeStacktraces."
        )
    tree = processes.get_querier().merge_tree(sel, nodes or 0)
    body = MessageBody(querier_pb2.SelectMergeSpanProfileResponse(tree=tree.value))
    return RpcResponse(body, tree.sources, profiles_header(tree))


def select_merge_profile(call: RpcCall, request: querier_pb2.SelectMergeProfileRequest) -> RpcResponse:
    """Merge the matching profiles into one pprof message, which is empty if nothing matches."""
    result = processes.get_querier().merge_profile(selection_of(call, request), max_nodes(request))
    return RpcResponse(PprofBody(result.value), result.sources, profiles_header(result))


def diff(call: RpcCall, request: querier_pb2.DiffRequest) -> RpcResponse:
    """Return the diff flame graph of two selections. Their profile types may differ; their formats are unused."""
    for side in ("left", "right"):
        if not request.HasField(side):
            raise invalid(f"{side} is missing.")
        _reject_async(getattr(request, side))
    nodes = max(max_nodes(side) or 0 for side in (request.left, request.right))
    result = processes.get_querier().diff(selection_of(call, request.left), selection_of(call, request.right), nodes)
    return RpcResponse(FlameGraphDiffBody(result.value), result.sources, profiles_header(result))


def profiles_header[T](result: QueryResult[T]) -> tuple[tuple[str, str], ...]:
    """Return the header that reports how many profiles were merged."""
    return (("Phlare-Profiles", str(result.profiles)),)


def _flamegraph(sel: Selection, nodes: int | None) -> RpcResponse:
    result = processes.get_querier().merge_stacktraces(sel, nodes or 0)
    graph = result.value
    if not result.sources.complete:
        graph = replace(graph, names=[f"INCOMPLETE total. {gap_sentence(result.sources)}", *graph.names[1:]])
    return RpcResponse(FlameGraphBody(graph), result.sources, profiles_header(result), shows_gaps=graph.total > 0)


def _dot(sel: Selection, nodes: int | None) -> RpcResponse:
    result = processes.get_querier().merge_by_name(sel, None)
    kind = sel.profile_type
    drawing = dot_graph(result.value, kind.sample_unit, nodes or 0, kind.id) if kind else ""
    body = MessageBody(querier_pb2.SelectMergeStacktracesResponse(dot=drawing))
    return RpcResponse(body, result.sources, profiles_header(result))


def _reject_async(request: querier_pb2.SelectMergeStacktracesRequest) -> None:
    """Reject a query that requests asynchronous execution, which is not implemented.

    A query that explicitly disables asynchronous execution is accepted.
    """
    if request.async_query.type or request.async_query.request_id:
        raise ConnectError(ConnectCode.UNIMPLEMENTED, "async is not implemented.")
