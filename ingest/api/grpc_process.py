"""Starts and stops the gRPC server together with a web process."""

import structlog
from django.conf import settings

from ingest.api.cost_limits import COST_LIMITS
from ingest.api.grpc.server import GrpcServer, WhyClosed
from ingest.api.services import RPCS
from ingest.wiring.queries import ADMISSION

log = structlog.get_logger(__name__)

#: Added to the push deadline on shutdown, to leave time for sending the response.
_GRACE_MARGIN_SECONDS = 1.0


def serve(why_closed: WhyClosed | None) -> None:
    """Serve gRPC on the configured port. If the port is unavailable, log an error and continue with HTTP only."""
    web = settings.WEB_SERVER
    server = GrpcServer(RPCS, web.threads, ADMISSION, COST_LIMITS, web.read_timeout_seconds, why_closed)
    try:
        server.start(
            settings.GRPC_BIND, settings.GRPC_PORT, settings.LIMITS.ingestion_body_limit_bytes, web.idle_seconds
        )
    except OSError as error:
        log.error("grpc_not_served", error=str(error))
        return
    server.stop_with_process(settings.INGEST.push_deadline_seconds + _GRACE_MARGIN_SECONDS)
    log.info("grpc_served", bind=settings.GRPC_BIND, port=settings.GRPC_PORT)
