"""gRPC in the life of a web process: started with it, ended with it."""

from __future__ import annotations

import structlog
from django.conf import settings

from ingest.api.grpc.server import WhyClosed, start_server, stop_with_process
from ingest.api.services import RPCS

log = structlog.get_logger(__name__)

#: Beyond the deadline of a push, for its answer.
_GRACE_MARGIN_SECONDS = 1.0


def serve(why_closed: WhyClosed | None) -> None:
    """Serve gRPC on the port of the settings. When it cannot be had this process serves HTTP alone; its log says so."""
    try:
        server = start_server(
            RPCS,
            settings.GRPC_BIND,
            settings.GRPC_PORT,
            settings.WEB_SERVER.threads,
            settings.LIMITS.ingestion_body_limit_bytes,
            settings.WEB_SERVER.idle_seconds,
            why_closed,
        )
    except OSError as error:
        log.error("grpc_not_served", error=str(error))
        return
    stop_with_process(server, settings.INGEST.push_deadline_seconds + _GRACE_MARGIN_SECONDS)
    log.info("grpc_served", bind=settings.GRPC_BIND, port=settings.GRPC_PORT)
