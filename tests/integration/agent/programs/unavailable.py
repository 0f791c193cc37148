"""Uses resources that fail. Each case is one call. No upload may contain "xyzzy"."""

import asyncio
import mmap
import os
import resource
import socket
import ssl
import sys
from contextlib import suppress
from functools import partial

from phlareweb import agent


def run_cases(cases):
    for name, function in cases.items():
        with suppress(Exception), agent.call(name):
            if asyncio.iscoroutine(result := function()):
                asyncio.run(result)


def connect(port):
    import aiohttp
    import asyncpg
    import celery
    import httpx2
    import psycopg
    import psycopg2
    import pymysql
    import redis
    import requests
    import sqlalchemy

    def url(scheme):
        return f"{scheme}://xyzzy:xyzzy@127.0.0.1:{port}/xyzzy"

    async def with_aiohttp():
        async with aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(sock_read=0.2)) as session:
            await session.get(url("http"))

    queue = celery.Celery(
        broker=url("amqp"), broker_transport_options={"max_retries": 0}, broker_connection_timeout=0.2
    )
    run_cases(
        {
            "amqp celery": lambda: queue.send_task("mail", ["xyzzy"], retry=False),
            "http aiohttp": with_aiohttp,
            "http httpx": lambda: httpx2.get(url("http"), timeout=0.2),
            "http requests": lambda: requests.get(url("http"), timeout=0.2),
            "mysql pymysql": lambda: pymysql.connect(host="127.0.0.1", port=int(port), user="xyzzy", read_timeout=0.2),
            "postgresql asyncpg": lambda: asyncpg.connect(url("postgresql"), timeout=0.2),
            "postgresql psycopg": lambda: psycopg.connect(host="127.0.0.1", port=port, user="xyzzy", connect_timeout=2),
            "postgresql psycopg2": lambda: psycopg2.connect(url("postgresql"), connect_timeout=2),
            "postgresql sqlalchemy": sqlalchemy.create_engine(url("postgresql+psycopg") + "?connect_timeout=2").connect,
            "redis redis": lambda: redis.from_url(url("redis"), socket_timeout=0.2).get("xyzzy"),
        }
    )


def use_servers(refusing, hanging, erring, vanishing):
    import celery
    import psycopg
    import redis
    import requests

    def send_task(address, timeout):
        options = {"max_retries": 0, "socket_timeout": timeout}
        celery.Celery(broker=f"redis://{address}", broker_transport_options=options).send_task("mail", retry=False)

    clients = {
        "database": lambda address, timeout: psycopg.connect(
            f"postgresql://{address}?sslmode=disable&gssencmode=disable", connect_timeout=max(2, timeout)
        ),
        "cache": lambda address, timeout: redis.from_url(f"redis://{address}", socket_timeout=timeout).get("xyzzy"),
        "broker": send_task,
        "partner": lambda address, timeout: requests.get(f"http://{address}", timeout=timeout).raise_for_status(),
    }
    for way, port in {"refuses": refusing, "hangs": hanging, "returns errors": erring, "vanishes": vanishing}.items():
        timeout = 0.2 if way == "hangs" else 60
        run_cases({f"{name} {way}": partial(use, f"127.0.0.1:{port}", timeout) for name, use in clients.items()})


def exhaust(redis_url, certificate):
    import redis

    def write(path):
        with open(path, "w") as file:
            file.write("xyzzy")

    def exceed(kind):
        limits = resource.getrlimit(kind)
        resource.setrlimit(kind, (3, limits[1]))
        try:
            write(f"{certificate}.copy")
        finally:
            resource.setrlimit(kind, limits)

    def fill_cache():
        client = redis.from_url(redis_url)
        client.config_set("maxmemory", 1)
        client.set("xyzzy", "xyzzy")

    def shake_hands():
        context, (near, far) = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), socket.socketpair()
        context.load_cert_chain(certificate)
        server = context.wrap_socket(far, server_side=True, do_handshake_on_connect=False)
        context = ssl.create_default_context(cafile=certificate)
        client = context.wrap_socket(near, server_hostname="xyzzy", do_handshake_on_connect=False)
        for side in (client, server, client):
            with suppress(ssl.SSLWantReadError):
                side.setblocking(False)
                side.do_handshake()

    cases = {
        "disk returns errors": lambda: write("/dev/full"),
        "disk refuses": lambda: exceed(resource.RLIMIT_FSIZE),
        "disk vanishes": lambda: write(f"{certificate}.xyzzy/file"),
        "descriptors returns errors": lambda: exceed(resource.RLIMIT_NOFILE),
        "descriptors vanishes": lambda: os.write(999, b"xyzzy"),
        "memory returns errors": lambda: mmap.mmap(-1, 1 << 60),
        "cache": fill_cache,
        "certificate": shake_hands,
    }
    run_cases({**cases, "memory refuses": lambda: bytes(1 << 60), "bug": lambda: {}["xyzzy"], "nothing": int})


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
