"""Calls services with every supported client: ``outgoing.py MODE HTTP_PORT CLOSED_PORT REDIS_URL``.

Each client's function is called ``via_NAME``. The program prints how long the calls took by its own clock. The word
``xyzzy`` is in every place of a call that must not be sent.
"""

import sys

if sys.argv[1:2] == ["gevent"]:
    from gevent import monkey

    monkey.patch_all()

import asyncio
import http.client
import json
import re
import threading
import time
import urllib.request
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

#: A response is slow before its headers, in its body, between chunks, or has status 503.
KINDS = ("headers", "body", "chunks", "error")
DELAY = 0.1
seconds = Counter()


def headers():
    return {"Authorization": "Bearer xyzzy", "Cookie": "xyzzy=xyzzy", "Thread": str(threading.get_native_id())}


def delay(thread):
    """Make a client wait. The delay starts once its thread is blocked, however long that takes on a busy machine."""
    previous, status = None, Path(f"/proc/{thread}/status")
    while (state := re.findall(r"(?:State|ctxt_switches):\s+(\w+)", status.read_text())) != previous or state[0] != "S":
        previous = state
        time.sleep(0.015)  # a thread that only waits for the GIL wakes every 5 ms
    time.sleep(DELAY)


def via_http_client(port, path):
    with closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("POST", path, "xyzzy", headers())
        connection.getresponse().read()


def via_urllib(port, path):
    urllib.request.urlopen(urllib.request.Request(f"http://127.0.0.1:{port}{path}", b"xyzzy", headers())).read()


def via_requests(port, path):
    session.post(f"http://xyzzy:xyzzy@127.0.0.1:{port}{path}", "xyzzy", headers=headers())


def via_httpx(port, path):
    client.post(f"http://xyzzy:xyzzy@127.0.0.1:{port}{path}", content="xyzzy", headers=headers())


async def via_async_httpx(port, path):
    await client.post(f"http://xyzzy:xyzzy@127.0.0.1:{port}{path}", content="xyzzy", headers=headers())


async def via_aiohttp(port, path):
    async with session.post(f"http://127.0.0.1:{port}{path}", data="xyzzy", headers=headers()) as response:
        await response.read()


def via_redis():
    cache.blpop("xyzzy-list", DELAY)
    cache.execute_command("SET xyzzy xyzzy")
    cache.pipeline().execute()  # sends nothing
    cache.pipeline().get("xyzzy").get("xyzzy").execute()
    cache.execute_command("xyzzy")


async def via_async_redis():
    await cache.blpop("xyzzy-list", DELAY)
    await cache.execute_command("SET xyzzy xyzzy")
    await cache.pipeline().execute()
    await cache.pipeline().get("xyzzy").get("xyzzy").execute()
    await cache.execute_command("xyzzy")


def via_grpc():
    Shop.client_thread = threading.get_native_id()
    shop.Get(Text(value="xyzzy"), metadata=[("xyzzy", "xyzzy")])
    shop.Get.future(Text(value="xyzzy")).result()
    list(shop.List(Text(value="xyzzy")))
    with suppress(grpc.RpcError):
        shop.Get(Text(value="NOT_FOUND"))
    shop.Get.future(Text(value="INTERNAL")).exception()


async def via_async_grpc():
    for _ in range(2):
        await shop.Get(Text(value="xyzzy"), metadata=[("xyzzy", "xyzzy")])
    _ = [response async for response in shop.List(Text(value="xyzzy"))]
    with suppress(grpc.RpcError):
        await shop.Get(Text(value="NOT_FOUND"))
    await shop.Get(Text(value="INTERNAL")).code()


class Shop:
    Chat = None
    client_thread = threading.get_native_id()

    def Get(self, request, context):
        delay(Shop.client_thread)
        return context.abort(grpc.StatusCode[request.value], "xyzzy") if request.value.isupper() else request

    def List(self, request, _context):
        for _ in range(2):
            delay(Shop.client_thread)
            yield request


def timed(function, *arguments):
    start = time.monotonic()
    with suppress(Exception):
        function(*arguments)
    return function.__name__, time.monotonic() - start


async def timed_async(function, *arguments):
    start = time.monotonic()
    with suppress(Exception):
        await function(*arguments)
    seconds[function.__name__] += time.monotonic() - start


def run_blocking():
    global session, client, cache, shop
    session, client, cache = requests.Session(), httpx.Client(), redis.Redis.from_url(redis_url)
    jobs = [(via, *target) for via in (via_http_client, via_urllib, via_requests, via_httpx) for target in targets]
    jobs.append((via_redis,))
    if mode == "threads":  # gRPC blocks gevent's loop
        shop = shop_pb2_grpc.ShopStub(grpc.insecure_channel(f"dns:///127.0.0.1:{grpc_port}"))
        jobs.append((via_grpc,))
    with ThreadPoolExecutor(3) as pool:
        for name, duration in pool.map(lambda job: timed(*job), jobs):
            seconds[name] += duration


async def run_async():
    global session, client, cache, shop
    import aiohttp
    import redis.asyncio

    async with (
        aiohttp.ClientSession() as session,
        httpx.AsyncClient() as client,
        redis.asyncio.Redis.from_url(redis_url) as cache,
        grpc.aio.insecure_channel(f"127.0.0.1:{grpc_port}") as channel,
    ):
        shop = shop_pb2_grpc.ShopStub(channel)
        jobs = [(via, *target) for via in (via_async_httpx, via_aiohttp) for target in targets]
        await asyncio.gather(*(timed_async(*job) for job in (*jobs, (via_async_redis,), (via_async_grpc,))))


if __name__ == "__main__":
    import httpx2 as httpx
    import redis
    import requests

    mode, port, closed_port, redis_url = sys.argv[1:]
    targets = [*((int(port), f"/xyzzy/{kind}?xyzzy=xyzzy") for kind in KINDS), (int(closed_port), "/xyzzy")]
    grpc_port = 0
    if mode != "gevent":
        import grpc
        import shop_pb2_grpc
        from google.protobuf.wrappers_pb2 import StringValue as Text

        shop_pb2_grpc.add_ShopServicer_to_server(Shop(), server := grpc.server(ThreadPoolExecutor(2)))
        grpc_port = server.add_insecure_port("127.0.0.1:0")
        server.start()
    asyncio.run(run_async()) if mode == "asyncio" else run_blocking()
    print(json.dumps({"seconds": seconds, "grpc_port": grpc_port}))
