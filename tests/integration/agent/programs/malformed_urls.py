"""Gives each client URLs with unescaped passwords: ``malformed_urls.py CLOSED_PORT``. Only these contain ``zq``.

It prints the names of the clients. No name reaches a real resolver.
"""

import asyncio
import os
import socket
import sys
import urllib.request
from contextlib import suppress

import aiohttp
import asyncpg
import celery
import grpc
import httpx2 as httpx
import psycopg
import psycopg2
import redis.asyncio
import requests
import sqlalchemy
from unescaped_passwords import passwords

from phlareweb import agent

CLOSED_PORT = sys.argv[1]
PROXY = f"http://127.0.0.1:{CLOSED_PORT}"
NO_RETRY = redis.retry.Retry(redis.backoff.NoBackoff(), 0)
real_getaddrinfo = socket.getaddrinfo


def getaddrinfo(host, *arguments, **keywords):
    if host not in ("127.0.0.1", "cache"):
        raise socket.gaierror(socket.EAI_NONAME, "unknown name")
    return real_getaddrinfo("127.0.0.1", *arguments, **keywords)


async def get_with_aiohttp(url, proxy=None):
    async with aiohttp.ClientSession() as session:
        await session.get(url, proxy=proxy)


def use_redis(rest):
    client = redis.from_url(f"redis:{rest}")
    client.pipeline().execute()  # succeeds without a connection
    client.get("key")


async def use_async_cluster(rest):
    retry = redis.asyncio.retry.Retry(redis.backoff.NoBackoff(), 0)
    await redis.asyncio.RedisCluster.from_url(f"redis:{rest}", retry=retry).get("key")


def call_with_grpc(rest):
    with grpc.insecure_channel(rest.removeprefix("//")) as channel:
        channel.unary_unary("/shop/Get")(b"", timeout=1)


def send_task(rest):
    application = celery.Celery(broker=f"amqp:{rest}", broker_transport_options={"max_retries": 0})
    application.send_task("mail", retry=False)


direct, proxied = httpx.Client(), httpx.Client(proxy=PROXY)
opener = urllib.request.build_opener(urllib.request.ProxyHandler({"http": PROXY}))
CLIENTS = {
    "urllib": lambda rest: urllib.request.urlopen(f"http:{rest}"),
    "requests": lambda rest: requests.get(f"http:{rest}"),
    "httpx": lambda rest: direct.get(f"http:{rest}"),
    "aiohttp": lambda rest: asyncio.run(get_with_aiohttp(f"http:{rest}")),
    "proxied_urllib": lambda rest: opener.open(f"http:{rest}"),
    "proxied_requests": lambda rest: requests.get(f"https:{rest}", proxies={"https": PROXY}),
    "proxied_httpx": lambda rest: proxied.get(f"http:{rest}"),
    "proxied_aiohttp": lambda rest: asyncio.run(get_with_aiohttp(f"http:{rest}", PROXY)),
    "redis": use_redis,
    "async_redis": lambda rest: asyncio.run(redis.asyncio.from_url(f"redis:{rest}").get("key")),
    "redis_cluster": lambda rest: redis.RedisCluster.from_url(f"redis:{rest}", retry=NO_RETRY).get("key"),
    "async_redis_cluster": lambda rest: asyncio.run(use_async_cluster(rest)),
    "grpc": call_with_grpc,
    "asyncpg": lambda rest: asyncio.run(asyncpg.connect(f"postgresql:{rest}")),
    # libpq has its own resolver. The invalid option makes it fail before a lookup.
    "psycopg": lambda rest: psycopg.connect(f"postgresql:{rest}", sslmode="invalid"),
    "psycopg2": lambda rest: sqlalchemy.create_engine(
        f"postgresql+psycopg2:{rest}", module=psycopg2, connect_args={"sslmode": "invalid"}
    ).connect(),
    "pymysql": lambda rest: sqlalchemy.create_engine(f"mysql+pymysql:{rest}").connect(),
    "celery": send_task,
}


def main():
    socket.getaddrinfo = getaddrinfo
    for number, (name, connect) in enumerate(CLIENTS.items()):
        print(name)
        for password in passwords():
            # Each client has its own hosts, so that it cannot rely on what the hook of another one has noted.
            rest = f"//zq:{password}@server.invalid/0".replace("zq", f"zq{number}x")
            os.environ.update(SERVER_URL=f"any:{rest}", SERVER_PASSWORD=password)
            with agent.labelled(client=name), suppress(Exception):
                connect(rest)
    os.environ["CACHE"] = "redis://:zq@cahce/0"
    for url in (f"redis://:zq@cache:{CLOSED_PORT}", os.environ["CACHE"]):
        with agent.labelled(client="well-formed"), suppress(redis.ConnectionError):
            redis.from_url(url).get("key")


if __name__ == "__main__":
    main()
