"""Handles OTLP export requests for profiles and metrics, for both HTTP and gRPC.

An export ends in success, partial success or an error. A partial success either reports permanently rejected profiles,
which the client must not retry, or warns that nothing was stored. (Pyroscope never reports partial success.) If
anything fails on the server side, the whole export gets a retryable error. On the retry, profiles that were already
stored are deduplicated.
"""

from ingest.api.connect.pusher import push_error
from ingest.api.cost_limits import reject_stopped
from ingest.api.proto import otlp_metrics_pb2, otlp_pb2
from ingest.api.push_handler import PushOrigin, reject_unread, store, store_samples
from ingest.api.rpc.errors import MAX_MESSAGE_CHARS, ConnectError, rejection_error
from ingest.application.collisions import colliding_resources
from ingest.distributor.types import Outcome, PushResult, RawSeries
from ingest.metrics.otlp.metrics import OtlpSamples, read_metrics
from ingest.profiles.formats.otlp.convert import ConvertedRequest, convert_otlp
from ingest.profiles.formats.otlp.decode import MAX_REQUEST_BYTES
from ingest.profiles.limits import Limits
from ingest.profiles.reasons import Reason, Rejection
from ingest.scheduling.watch import RequestStoppedError
from ingest.wiring import processes

#: Maximum number of profiles listed in a message. The rest are only counted.
_MAX_NAMED = 20


def max_body_bytes(limits: Limits) -> int:
    """Return a tenant's request size limit, which applies before and after decompression."""
    return min(limits.ingestion_body_limit_bytes, MAX_REQUEST_BYTES)


def export(origin: PushOrigin, data: bytes) -> otlp_pb2.ExportProfilesServiceResponse:
    """Store the profiles of an encoded request. Raises ConnectError on a server failure or if everything is
    rejected.
    """
    try:
        converted = convert_otlp(data, processes.get_limits(origin.tenant).max_profile_size_bytes)
    except RequestStoppedError as error:
        converted = reject_stopped(error)
    if isinstance(converted, Rejection):
        reject_unread(origin, converted)
        if converted.reason is Reason.NO_PROFILES:
            return _partial(0, converted.message)
        raise rejection_error(converted)
    _record_rejections(origin, converted)
    if converted.profiles:
        result = store(origin, [RawSeries(profile.labels, (profile.pprof,)) for profile in converted.profiles])
        return _response(converted, result)
    if converted.rejected:
        raise rejection_error(Rejection(converted.rejected[0][1].reason, _describe_rejections(converted, {})))
    return _partial(0, f"None of the {converted.profile_count} profiles has a sample; there was nothing to store.")


def _record_rejections(origin: PushOrigin, converted: ConvertedRequest) -> None:
    """Count and log the profiles that could not be converted, once per reason."""
    for rejection in {rejection.reason: rejection for _, rejection in converted.rejected}.values():
        reject_unread(origin, rejection)


def _response(converted: ConvertedRequest, result: PushResult) -> otlp_pb2.ExportProfilesServiceResponse:
    if result.request_rejection is not None or result.failed:
        raise push_error(result)
    rejected = {
        converted.sources[item.series]: Rejection(item.reason or Reason.UNKNOWN, item.message)
        for item in result.items
        if item.outcome is Outcome.REJECTED
    }
    stored = any(item.outcome is Outcome.STORED for item in result.items)
    if not rejected and not converted.rejected:
        if stored:
            return otlp_pb2.ExportProfilesServiceResponse()
        return _partial(0, "The profiles were accepted, but nothing was stored: all their values are zero.")
    described = _describe_rejections(converted, rejected)
    if all(item.outcome is Outcome.REJECTED for item in result.items):
        error = push_error(result)
        raise ConnectError(error.code, described, error.headers)
    return _partial(len(rejected.keys() | dict(converted.rejected).keys()), described)


def _partial(count: int, message: str) -> otlp_pb2.ExportProfilesServiceResponse:
    clean = message[:MAX_MESSAGE_CHARS].encode("utf-8", "replace").decode()
    partial = otlp_pb2.ExportProfilesPartialSuccess(rejected_profiles=count, error_message=clean)
    return otlp_pb2.ExportProfilesServiceResponse(partial_success=partial)


def _describe_rejections(converted: ConvertedRequest, rejected: dict[int, Rejection]) -> str:
    """List the rejected profiles of a request with their reasons."""
    bad = sorted({**rejected, **dict(converted.rejected)}.items())
    named = [
        f"profile {number}: {rejection.reason.value}: {rejection.message}" for number, rejection in bad[:_MAX_NAMED]
    ]
    if len(bad) > _MAX_NAMED:
        named.append(f"and {len(bad) - _MAX_NAMED} more")
    return f"{len(bad)} of {converted.profile_count} profiles were not stored: " + "; ".join(named)


def export_metrics(origin: PushOrigin, data: bytes) -> otlp_metrics_pb2.ExportMetricsServiceResponse:
    """Store the metrics of an encoded request. Raises ConnectError on a server failure or if everything is rejected."""

    def read(message: bytes) -> OtlpSamples | Rejection:
        samples = read_metrics(message)
        colliding = {} if isinstance(samples, Rejection) else colliding_resources(origin.tenant, samples.readings)
        return read_metrics(message, colliding) if colliding else samples

    result = store_samples(origin, data, read)
    bad = [item for item in result.items if item.outcome is not Outcome.STORED]
    if result.request_rejection is not None or result.failed or (bad and len(bad) == len(result.items)):
        raise push_error(result)
    if not bad:
        return otlp_metrics_pb2.ExportMetricsServiceResponse()
    message = "; ".join(f"{sum(item.dropped.values())} {item.reason}: {item.message}" for item in bad)
    partial = otlp_metrics_pb2.ExportMetricsPartialSuccess(
        rejected_data_points=sum(sum(rejection.dropped.values()) for rejection in bad),
        error_message=message[:MAX_MESSAGE_CHARS].encode("utf-8", "replace").decode(),
    )
    return otlp_metrics_pb2.ExportMetricsServiceResponse(partial_success=partial)
