"""All RPC methods. Each is served over Connect, gRPC-Web and gRPC."""

from typing import Any

from ingest.api.connect import adhoc, debuginfo, page_services, pusher, querier
from ingest.api.otlp import service as otlp
from ingest.api.rpc.method import Rpc

RPCS: tuple[Rpc[Any], ...] = (
    pusher.RPC,
    *otlp.RPCS,
    *querier.RPCS,
    *page_services.RPCS,
    *adhoc.RPCS,
    *debuginfo.RPCS,
)
