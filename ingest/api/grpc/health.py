"""grpc.health.v1.Health/Check: reports whether this process can accept pushes, like ``/ready`` over HTTP."""

from google.protobuf.message import DecodeError

from ingest.api.proto import health_pb2
from ingest.api.rpc.errors import invalid
from ingest.application.health_status import get_health_watch

HEALTH_PATH = "grpc.health.v1.Health/Check"


def check_health(message: bytes) -> bytes:
    """Return the response to a health check. All services get the same response. Raises ConnectError."""
    try:
        health_pb2.HealthCheckRequest.FromString(message)
    except DecodeError:
        raise invalid("The message is not a HealthCheckRequest.") from None
    response_type = health_pb2.HealthCheckResponse
    state = response_type.SERVING if get_health_watch().verdict.is_ready else response_type.NOT_SERVING
    encoded: bytes = response_type(status=state).SerializeToString()
    return encoded
