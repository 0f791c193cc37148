"""push.v1.PusherService: the endpoint that agents push through."""

import re
from functools import lru_cache
from operator import attrgetter

from google.protobuf.message import DecodeError

from ingest.api.access.tenancy import Scope
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread, store
from ingest.api.rpc.codec import Codec, decode
from ingest.api.rpc.errors import ConnectError, invalid, rejection_error
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.distributor.types import ItemResult, Outcome, PushResult, RawSeries
from ingest.profiles.budget import MAX_ITEMS, too_many_items
from ingest.profiles.formats.message_fields import Fields, MalformedMessageError, TooManyFieldsError
from ingest.profiles.reasons import CONNECT_CODE, ConnectCode, Reason
from ingest.profiles.stacks.columns import Labels
from phlareweb.common.proto import push_pb2, types_pb2
from phlareweb.common.time_units import NS_PER_SECOND

#: ``Retry-After`` value used when the distributor does not provide one.
_DEFAULT_RETRY_AFTER_SECONDS = 2

#: Capacity of the cache of parsed labels, and the size of the largest label set that is cached. A profiled Python
#: process needs about ten entries.
_MAX_SERIES, _MAX_LABEL_BYTES = 16_384, 1024

#: Maximum number of items listed in an error message. The rest are only counted.
_MAX_NAMED = 20

#: A request up to this size is parsed without counting its fields first, because it is too small to have many fields.
_UNCOUNTED_BYTES = 256 << 10
_SERIES_FIELD = 1
#: Limit on the total number of labels and profiles in a request. It allows the maximum number of series with 30 labels
#: each, which is the default label limit.
_MAX_SERIES_FIELDS = 32 * MAX_ITEMS

_SECONDS = re.compile(r"[0-9]{1,10}")
_RAW_PROFILE = attrgetter("raw_profile")


class _EmptyResponse:
    """A PushResponse, which has no fields."""

    def proto(self) -> bytes:
        return b""

    def json(self) -> bytes:
        return b"{}"


_NOTHING = _EmptyResponse()


def push(call: RpcCall, series: list[RawSeries]) -> RpcResponse:
    """Store the profiles of a request.

    The protocol has no partial success: one bad profile fails the request, even though the other profiles were stored.
    Retrying is safe, because profile ids are derived from content and duplicates are stored only once.
    """
    result = store(_origin(call), series)
    if not result.ok:
        raise push_error(result)
    return RpcResponse(_NOTHING, headers=(("Phlare-Push-Id", result.push_id),))


def read(codec: Codec, body: bytes) -> list[RawSeries]:
    """Parse the series of a PushRequest. Raises ``invalid_argument`` if the body is malformed."""
    if codec is not Codec.PROTO:
        body = decode(codec, body, push_pb2.PushRequest).SerializeToString()
    if len(body) > _UNCOUNTED_BYTES:
        _count_fields(body)
    series = []
    try:
        sent = push_pb2.PushedRequest.FromString(body).series
        if len(sent) > MAX_ITEMS:
            raise rejection_error(too_many_items("series", MAX_ITEMS))
        for sent_series in sent:
            written = tuple(sent_series.labels)
            labels_of = _known_labels if sum(map(len, written)) <= _MAX_LABEL_BYTES else _read_labels
            series.append(RawSeries(labels_of(written), tuple(map(_RAW_PROFILE, sent_series.samples))))
    except DecodeError:
        decode(Codec.PROTO, body, push_pb2.PushRequest)  # raises an error with details
        raise
    return series


def _count_fields(body: bytes) -> None:
    """Count the protobuf fields of a request before it is parsed, and reject the request if there are too many.

    Parsing would turn each field, which can be as small as two bytes, into a 50-byte object.
    """
    what = "series"
    try:
        series = Fields.of_message(body, MAX_ITEMS).of(_SERIES_FIELD)
        what = "labels and profiles"
        series.inner(_MAX_SERIES_FIELDS)
    except TooManyFieldsError as error:
        raise rejection_error(too_many_items(what, error.limit)) from None
    except MalformedMessageError:
        raise invalid(f"The body is not a {push_pb2.PushRequest.DESCRIPTOR.full_name} message.") from None


def _read_labels(written: tuple[bytes, ...]) -> Labels:
    pairs = map(types_pb2.LabelPair.FromString, written)
    return tuple([(pair.name, pair.value) for pair in pairs])


_known_labels = lru_cache(_MAX_SERIES)(_read_labels)


def _origin(call: RpcCall) -> PushOrigin:
    waited_seconds = int(call.waited_seconds) if _SECONDS.fullmatch(call.waited_seconds) else 0
    return PushOrigin(call.tenant, Endpoint.PUSH, call.user_agent, call.body_bytes, waited_seconds * NS_PER_SECOND)


def push_error(result: PushResult) -> ConnectError:
    """Convert a failed push into one Connect error.

    If anything failed on the server side, the error code is ``unavailable``, so that the client retries. A permanent
    error would make the client drop the whole request, including profiles that a retry could store. If nothing failed
    on the server side, the first rejection determines the code.
    """
    if result.request_rejection is not None:
        error = rejection_error(result.request_rejection)
        if result.retry_after_seconds is not None:
            error.headers["Retry-After"] = str(result.retry_after_seconds)
    else:
        bad = [item for item in result.items if item.outcome in (Outcome.REJECTED, Outcome.FAILED)]
        first = result.first_rejection
        if result.failed or first is None:
            failed = next((item for item in bad if item.outcome is Outcome.FAILED), bad[0])
            named = {"Phlare-Reason": (failed.reason or Reason.UNKNOWN).value}
            error = ConnectError(ConnectCode.UNAVAILABLE, _failure_message(bad), named)
            retry_after = result.retry_after_seconds or _DEFAULT_RETRY_AFTER_SECONDS
            error.headers["Retry-After"] = str(retry_after)
        else:
            reason = first.reason or Reason.UNKNOWN
            error = ConnectError(CONNECT_CODE[reason], _failure_message(bad), {"Phlare-Reason": reason.value})
    error.headers["Phlare-Push-Id"] = result.push_id
    return error


def _failure_message(items: list[ItemResult]) -> str:
    named = [
        f"series {item.series} profile {item.profile}: {(item.reason or Reason.UNKNOWN).value}: {item.message}"
        for item in items[:_MAX_NAMED]
    ]
    if len(items) > _MAX_NAMED:
        named.append(f"and {len(items) - _MAX_NAMED} more")
    count = "1 profile was" if len(items) == 1 else f"{len(items)} profiles were"
    return f"{count} not stored: " + "; ".join(named)


RPC = Rpc(
    path="push.v1.PusherService/Push",
    request_type=list[RawSeries],
    handler=push,
    max_body_bytes=attrgetter("ingestion_body_limit_bytes"),
    on_unread=lambda call, rejection: reject_unread(_origin(call), rejection),
    scope=Scope.PUSH,
    parse=read,
)
