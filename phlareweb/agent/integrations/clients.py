"""Counts and times the outgoing calls of HTTP and Redis clients.

Each request on the wire is one call, so redirects and retries count separately. Its time is what the program spends in
the client's methods, from connecting to reading the body.
"""

from __future__ import annotations

from contextvars import ContextVar
from functools import partial
from typing import Any

from phlareweb.agent.integrations.destinations import Destinations, Outcome, host_name, redis_name
from phlareweb.agent.integrations.operations import Invocation, OperationTimer
from phlareweb.agent.profiler import ProcessProfiler

_in_http: ContextVar[bool] = ContextVar("phlare_in_http", default=False)
_in_redis: ContextVar[bool] = ContextVar("phlare_in_redis", default=False)

_DEFAULT_PORTS = {b"http": 80, b"https": 443, b"ws": 80, b"wss": 443}


def _has_failed(invocation: Invocation) -> bool:
    status = getattr(invocation.result, "status", None)
    return invocation.error is not None or (isinstance(status, int) and status >= 500)


def _name_of_connection(invocation: Invocation) -> str:
    """Name a connection of ``http.client`` or a pool of urllib3."""
    connection = invocation.arguments[0]
    if tunnel_port := getattr(connection, "_tunnel_port", None):
        return host_name(connection._tunnel_host, tunnel_port)
    return host_name(connection.host, connection.port)


def _preparation(destinations: Destinations, invocation: Invocation) -> Outcome:
    return destinations.preparation(_name_of_connection(invocation), invocation)


def _exchange(destinations: Destinations, invocation: Invocation) -> Outcome:
    response = getattr(invocation.result, "_original_response", invocation.result)
    return destinations.call(_name_of_connection(invocation), _has_failed(invocation), response)


def _hook_http_client(profiler: ProcessProfiler, destinations: Destinations, module: Any) -> None:
    def read(invocation: Invocation) -> Outcome:
        return destinations.read(invocation.arguments[0], invocation, invocation.error is not None)

    timer, prepare = OperationTimer(profiler, _in_http), partial(_preparation, destinations)
    timer.wrap(module.HTTPConnection, "connect", prepare)
    if hasattr(module, "HTTPSConnection"):  # Python may lack the module `ssl`
        timer.wrap(module.HTTPSConnection, "connect", prepare)
    timer.wrap(module.HTTPConnection, "send", prepare)
    timer.wrap(module.HTTPConnection, "getresponse", partial(_exchange, destinations))
    for name in ("read", "read1", "readinto", "readline", "_safe_read"):  # urllib3 calls the last one
        timer.wrap(module.HTTPResponse, name, read)


def _hook_urllib3(profiler: ProcessProfiler, destinations: Destinations, urllib3: Any) -> None:
    """Hook the library below requests and botocore. It connects and reads chunks without ``http.client``."""

    def read(invocation: Invocation) -> Outcome:
        return destinations.read(invocation.arguments[0]._original_response, invocation, invocation.error is not None)

    timer = OperationTimer(profiler, _in_http)
    timer.wrap(urllib3.HTTPConnectionPool, "_make_request", partial(_exchange, destinations))
    timer.wrap(urllib3.HTTPSConnectionPool, "_prepare_proxy", partial(_preparation, destinations))
    timer.wrap(urllib3.HTTPResponse, "_update_chunk_length", read)


def _hook_httpcore(profiler: ProcessProfiler, destinations: Destinations, httpcore: Any) -> None:
    """Hook the library below httpx. Transports that stay in the process do not use it."""

    def exchange(invocation: Invocation) -> Outcome:
        url = (*invocation.arguments, *invocation.keywords.values())[1].url
        return destinations.call(
            host_name(url.host, url.port or _DEFAULT_PORTS.get(url.scheme)), _has_failed(invocation)
        )

    def read(invocation: Invocation) -> Outcome:
        origin = invocation.arguments[0]._origin
        return destinations.wait(host_name(origin.host, origin.port), invocation, invocation.error is not None)

    timer = OperationTimer(profiler, _in_http)
    timer.wrap(httpcore.ConnectionPool, "handle_request", exchange)
    timer.wrap_async(httpcore.AsyncConnectionPool, "handle_async_request", exchange)
    for prefix, wrap in (("", timer.wrap), ("Async", timer.wrap_async)):
        wrap(getattr(httpcore, f"{prefix}HTTP11Connection"), "_receive_event", read)
        # Without the package h2, this class is a placeholder.
        if hasattr(http2 := getattr(httpcore, f"{prefix}HTTP2Connection"), "_receive_stream_event"):
            wrap(http2, "_receive_stream_event", read)


def _hook_aiohttp(profiler: ProcessProfiler, destinations: Destinations, aiohttp: Any) -> None:
    def connect(invocation: Invocation) -> Outcome:
        url = (*invocation.arguments, *invocation.keywords.values())[1].url
        return destinations.preparation(host_name(url.raw_host, url.port), invocation)

    def exchange(invocation: Invocation) -> Outcome:
        response = invocation.arguments[0]
        name = host_name(response.url.raw_host, response.url.port)
        return destinations.call(name, _has_failed(invocation), response._protocol)

    def read(invocation: Invocation) -> Outcome:
        return destinations.read(invocation.arguments[0]._protocol, invocation, invocation.error is not None)

    timer = OperationTimer(profiler, _in_http)
    timer.wrap_async(aiohttp.BaseConnector, "connect", connect)
    timer.wrap_async(aiohttp.ClientResponse, "start", exchange)
    timer.wrap_async(aiohttp.StreamReader, "_wait", read)


def _hook_redis(
    is_async: bool, is_cluster: bool, profiler: ProcessProfiler, destinations: Destinations, module: Any
) -> None:
    def command(invocation: Invocation) -> Outcome:
        has_failed = invocation.error is not None
        return destinations.call(redis_name(invocation.arguments[1], has_failed), has_failed)

    def pipeline(invocation: Invocation) -> Outcome:
        return invocation.result != [] and destinations.call("redis PIPELINE", invocation.error is not None)

    timer = OperationTimer(profiler, _in_redis)
    wrap = timer.wrap_async if is_async else timer.wrap
    wrap(module.RedisCluster if is_cluster else module.Redis, "execute_command", command)
    wrap(module.ClusterPipeline if is_cluster else module.Pipeline, "execute", pipeline)
    if not is_cluster:
        wrap(module.Pipeline, "immediate_execute_command", command)  # between WATCH and MULTI


HOOKS = {
    "aiohttp": _hook_aiohttp,
    "http.client": _hook_http_client,
    "httpcore": _hook_httpcore,
    "httpcore2": _hook_httpcore,
    "redis.asyncio.client": partial(_hook_redis, True, False),
    "redis.asyncio.cluster": partial(_hook_redis, True, True),
    "redis.client": partial(_hook_redis, False, False),
    "redis.cluster": partial(_hook_redis, False, True),
    "urllib3": _hook_urllib3,
}
