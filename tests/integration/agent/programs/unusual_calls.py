"""Truncated responses, a proxy, and uploads that other calls feed: ``unusual_calls.py HTTP_PORT CLOSED_PORT``.

The service also acts as the proxy for the closed port. Calls have the label ``case``. The program prints how long the
uploads took.
"""

import asyncio
import sys
import time
import urllib.request
from contextlib import suppress

import aiohttp
import httpx2 as httpx
import requests
from outgoing import headers

from phlareweb import agent

service, closed = (f"http://127.0.0.1:{port}" for port in sys.argv[1:])


async def post_with_aiohttp(url, proxy):
    async with aiohttp.ClientSession() as session, session.post(url, proxy=proxy, headers=headers()) as response:
        while not (response.content.exception() or response.content.is_eof()):  # so that no read waits
            await asyncio.sleep(0.1)
        await response.read()


def post_with_each_client(url, proxy=None):
    proxies = {"http": proxy} if proxy else {}
    with suppress(requests.RequestException):
        requests.post(url, proxies=proxies, headers=headers())
    with suppress(httpx.HTTPError):
        httpx.post(url, proxy=proxy, headers=headers())
    with suppress(aiohttp.ClientError):
        asyncio.run(post_with_aiohttp(url, proxy))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler(proxies))
    with opener.open(urllib.request.Request(url, b"", headers())) as response:
        while response.read(1):
            pass


with agent.labelled(case="truncated"):
    post_with_each_client(f"{service}/truncated")
with agent.labelled(case="proxy"):
    post_with_each_client(f"{closed}/body", proxy=service)
with agent.labelled(case="upload"):
    start = time.monotonic()
    for client, parameter in ((requests, "data"), (httpx, "content")):
        pages = (client.post(f"{service}/body", headers=headers()).content for _ in range(2))
        client.post(f"{service}/upload", **{parameter: pages})
    print(time.monotonic() - start)
