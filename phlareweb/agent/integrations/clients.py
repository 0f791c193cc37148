"""Counts and times the outgoing calls of HTTP and Redis clients.

Each request on the wire is one call, so redirects and retries count separately. Its time is what the program spends in
the client's methods, from connecting to reading the body.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from phlareweb.agent.integrations.destinations import (
    CLUSTER,
    ERROR,
    UNNAMED_HOST,
    Destinations,
    host_name,
    outcome_at,
    proxied_name,
    redis_name,
    status_of_error,
    via_proxy,
)
from phlareweb.agent.integrations.operations import Classifier, Outcome, Timing, current_timing, timed
from phlareweb.agent.profiler import ProcessProfiler
from phlareweb.agent.weak import WeakIdentityMap
from phlareweb.agent.wrapping import wrap

_DEFAULT_PORTS = {b"http": 80, b"https": 443, b"ws": 80, b"wss": 443}
#: The subjects of clients whose methods call each other on different objects.
_AIOHTTP, _REDIS = "aiohttp", "redis"


def _name_of_connection(connection: Any) -> str:
    """Name a connection of ``http.client`` or a pool of urllib3."""
    if tunnel_port := getattr(connection, "_tunnel_port", None):
        return via_proxy(host_name(connection._tunnel_host, tunnel_port))
    is_proxied = getattr(connection, "proxy", None) is not None or type(connection).__name__.startswith("SOCKS")
    return via_proxy(host_name(connection.host, connection.port), is_proxied)


def _exchange(destinations: Destinations, timing: Timing, response: Any, error: BaseException | None) -> Outcome:
    body = getattr(response, "_original_response", response)
    return destinations.exchange(timing, timing.detail, response, error, body)


def _hook_http_client(profiler: ProcessProfiler, destinations: Destinations, module: Any) -> None:
    behind_proxy: WeakIdentityMap[str] = WeakIdentityMap()  # by connection

    def note_target(connection: Any, _method: Any, url: Any) -> None:
        if (name := proxied_name(url)) or behind_proxy.get(connection):
            behind_proxy.set(connection, name)

    def step(classify: Classifier, connection: Any) -> Timing | None:
        if timing := timed(profiler, connection, classify):
            timing.detail = behind_proxy.get(connection) or _name_of_connection(connection)
        return timing

    def classify_read(timing: Timing, _data: Any, error: BaseException | None) -> Outcome:
        # A read with a size does not raise if the connection ends before the Content-Length.
        if error is None and timing.subject.fp is None and timing.subject.length:
            return destinations.wait(timing, True, ERROR)
        return destinations.read(timing, None, error)

    def read(response: Any) -> Timing | None:
        is_open = destinations.is_response(response) and response.fp is not None
        return timed(profiler, response, classify_read) if is_open else None

    prepare = partial(step, destinations.preparation)
    wrap(module.HTTPConnection, "putrequest", before=note_target)
    wrap(module.HTTPConnection, "connect", around=prepare)
    if hasattr(module, "HTTPSConnection"):  # Python may lack the module `ssl`
        wrap(module.HTTPSConnection, "connect", around=prepare)
    wrap(module.HTTPConnection, "send", around=prepare)
    wrap(module.HTTPConnection, "getresponse", around=partial(step, partial(_exchange, destinations)))
    for name in ("read", "read1", "readinto", "readline", "_safe_read"):  # urllib3 calls the last one
        wrap(module.HTTPResponse, name, around=read)


def _hook_urllib3(profiler: ProcessProfiler, destinations: Destinations, urllib3: Any) -> None:
    """Hook the library below requests and botocore. It connects and reads chunks without ``http.client``."""

    def step(classify: Classifier, pool: Any, conn: Any, _method: Any, url: Any) -> Timing | None:
        connection = getattr(conn, "real_connection", conn)  # VCR.py puts a stub around it
        return timed(profiler, connection, classify, proxied_name(url) or _name_of_connection(pool))

    def read(response: Any) -> Timing | None:
        body = response._original_response
        return timed(profiler, body, destinations.read) if destinations.is_response(body) else None

    wrap(urllib3.HTTPConnectionPool, "_make_request", around=partial(step, partial(_exchange, destinations)))
    wrap(urllib3.HTTPSConnectionPool, "_prepare_proxy", around=partial(step, destinations.preparation))
    wrap(urllib3.HTTPResponse, "_update_chunk_length", around=read)


def _hook_httpcore(profiler: ProcessProfiler, destinations: Destinations, httpcore: Any) -> None:
    """Hook the library below httpx. Transports that stay in the process do not use it.

    The subject of a call is its connection in HTTP/1.1, and its request in HTTP/2, where calls share a connection.
    """

    def classify(timing: Timing, response: Any, error: BaseException | None) -> Outcome:
        return destinations.exchange(timing, timing.detail, response, error, timing.subject)

    def exchange(pool: Any, request: Any) -> Timing | None:
        url = request.url
        name = host_name(url.host, url.port or _DEFAULT_PORTS.get(url.scheme))
        is_proxied = hasattr(pool, "_proxy_url") or getattr(pool, "_proxy", None) is not None
        return timed(profiler, request, classify, via_proxy(name, is_proxied))

    def set_subject(subject: Any) -> None:
        if (timing := current_timing.get()) and timing.classify is classify and timing.subject is not None:
            timing.subject = subject

    def read(subject: Any) -> Timing | None:
        return timed(profiler, subject, destinations.read)

    for prefix, handle, is_async in (("", "handle_request", False), ("Async", "handle_async_request", True)):
        wrap(getattr(httpcore, f"{prefix}ConnectionPool"), handle, around=exchange, is_async=is_async)
        http1, http2 = (getattr(httpcore, f"{prefix}HTTP{version}Connection") for version in (11, 2))
        wrap(http1, "_send_request_headers", before=set_subject)
        wrap(http1, "_receive_event", around=read)
        if hasattr(http2, "_receive_stream_event"):  # without the package h2, this class is a placeholder
            wrap(http2, "_send_request_headers", before=lambda _connection, request: set_subject(request))
            wrap(http2, "_receive_stream_event", around=lambda _connection, request: read(request))


def _hook_aiohttp(profiler: ProcessProfiler, destinations: Destinations, aiohttp: Any) -> None:
    def connect(_connector: Any, req: Any) -> Timing | None:
        name = via_proxy(host_name(req.url.raw_host, req.url.port), getattr(req, "proxy", None) is not None)
        return timed(profiler, _AIOHTTP, destinations.preparation, name)

    def classify(timing: Timing, _result: Any, error: BaseException | None) -> Outcome:
        response = timing.detail
        name = host_name(response.url.raw_host, response.url.port)
        return destinations.exchange(timing, name, response, error, response._protocol)

    def read(body: Any) -> Timing | None:
        return timed(profiler, body._protocol, destinations.read) if destinations.is_response(body._protocol) else None

    def close(response: Any) -> Timing | None:
        """No read has waited if the connection ended before the program began to read."""
        if not isinstance(getattr(response.content, "_exception", None), aiohttp.ClientPayloadError):
            return None
        return timed(profiler, response.content._protocol, lambda timing, *_: destinations.wait(timing, True, ERROR))

    wrap(aiohttp.BaseConnector, "connect", around=connect, is_async=True)
    wrap(aiohttp.ClientResponse, "start", around=lambda self: timed(profiler, _AIOHTTP, classify, self), is_async=True)
    wrap(aiohttp.ClientResponse, "_notify_content", around=close)
    wrap(aiohttp.StreamReader, "_wait", around=read)


def _redis_address(client: Any) -> str:
    """Return the address that a client was configured with, or the name under which Sentinel knows its server."""
    pool = getattr(client, "__dict__", {}).get("connection_pool")  # a subclass may turn attributes into commands
    if type(options := getattr(pool, "connection_kwargs", None)) is not dict:
        return UNNAMED_HOST
    fields = getattr(pool, "__dict__", {})
    if "sentinel_manager" in fields:
        role = "master" if fields.get("is_master") else "replica"
        return f"{host_name(fields.get('service_name'), None)} (Sentinel {role})"
    port = options.get("port", 6379)
    return host_name(options.get("host"), int(port) if type(port) is str and port.isdecimal() else port)


def _cluster_address(nodes: list[str], status: str) -> str:
    """Return the node that a command's status is about. Healthy nodes, too, report that the cluster is down."""
    return nodes[0] if len(set(nodes)) == 1 and status != "Redis CLUSTERDOWN" else CLUSTER


def _hook_redis(
    is_async: bool, is_cluster: bool, profiler: ProcessProfiler, destinations: Destinations, module: Any
) -> None:
    def classify_command(timing: Timing, _reply: Any, error: BaseException | None) -> Outcome:
        client, name, *nodes = timing.detail
        status = status_of_error(error)
        address = _cluster_address(nodes, status) if is_cluster else _redis_address(client)
        timing.outcome = outcome_at("redis", address, status)
        return destinations.call(redis_name(name, error is not None), error is not None)

    def classify_pipeline(timing: Timing, replies: Any, error: BaseException | None) -> Outcome:
        if replies == []:  # an empty pipeline does not connect
            return False
        address = CLUSTER if is_cluster else _redis_address(timing.detail)
        timing.outcome = outcome_at("redis", address, status_of_error(error))
        return destinations.call("redis PIPELINE", error is not None)

    def command(client: Any, name: Any) -> Timing | None:
        return timed(profiler, _REDIS, classify_command, (client, name))

    def current_command() -> Timing | None:
        timing = current_timing.get()
        return timing if timing and timing.classify is classify_command and timing.subject is not None else None

    def note_target(_cluster: Any, target_node: Any) -> None:
        """A command has one target per retry, and some commands go to several nodes."""
        if timing := current_command():
            timing.detail = (*timing.detail, host_name(target_node.host, target_node.port))

    def note_redirect(node: Any, name: Any = None) -> None:
        """Replace the last target by the node that gets the command. The client also sends commands of its own."""
        if timing := current_command():
            client, own_name, *nodes = timing.detail
            if name is None or name is own_name:
                timing.detail = (client, own_name, *nodes[:-1], host_name(node.host, node.port))

    client, pipeline = (module.RedisCluster, module.ClusterPipeline) if is_cluster else (module.Redis, module.Pipeline)
    wrap(client, "execute_command", around=command, is_async=is_async)
    wrap(pipeline, "execute", around=lambda self: timed(profiler, _REDIS, classify_pipeline, self), is_async=is_async)
    if is_cluster:
        wrap(client, "_execute_command", before=note_target)
        if is_async:
            wrap(module.ClusterNode, "execute_command", before=note_redirect)
        else:
            wrap(client, "get_redis_connection", before=lambda _cluster, node: note_redirect(node))
    else:
        wrap(pipeline, "immediate_execute_command", around=command, is_async=is_async)  # between WATCH and MULTI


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
