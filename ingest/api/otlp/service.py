"""The OTLP gRPC services for profiles and metrics."""

from collections.abc import Callable

from google.protobuf.message import Message

from ingest.api.access.tenancy import Scope
from ingest.api.otlp.export import export, export_metrics, max_body_bytes
from ingest.api.otlp.json_request import metrics_of, proto_of
from ingest.api.push_handler import Endpoint, PushOrigin, reject_unread
from ingest.api.rpc.codec import Codec, MessageBody
from ingest.api.rpc.errors import rejection_error
from ingest.api.rpc.method import Rpc, RpcCall, RpcResponse
from ingest.profiles.reasons import Rejection


def _origin(call: RpcCall) -> PushOrigin:
    return PushOrigin(call.tenant, Endpoint.OTLP, call.user_agent, call.body_bytes)


def _service(
    path: str, export: Callable[[PushOrigin, bytes], Message], of_json: Callable[[bytes], bytes | Rejection]
) -> Rpc[bytes]:
    """Build an Export method. Its handler gets raw bytes, because requests are parsed without the protobuf runtime."""

    def parsed(codec: Codec, body: bytes) -> bytes:
        encoded = of_json(body) if codec is Codec.JSON else body
        if isinstance(encoded, Rejection):
            raise rejection_error(encoded)
        return encoded

    return Rpc(
        path=f"opentelemetry.proto.collector.{path}/Export",
        request_type=bytes,
        handler=lambda call, message: RpcResponse(MessageBody(export(_origin(call), message))),
        max_body_bytes=max_body_bytes,
        on_unread=lambda call, rejection: reject_unread(_origin(call), rejection),
        scope=Scope.PUSH,
        parse=parsed,
    )


RPCS = (
    _service("profiles.v1development.ProfilesService", export, proto_of),
    _service("metrics.v1.MetricsService", export_metrics, metrics_of),
)
