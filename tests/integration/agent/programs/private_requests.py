"""Sends generated requests: ``private_requests.py PORT REDIS_URL FOLDER``. Only their secrets contain ``zq``."""

import asyncio
import http.client
import sys
import urllib.request
from contextlib import closing, suppress
from random import Random

import aiohttp
import grpc
import httpx2 as httpx
import redis
import requests

ROUNDS = 40
random = Random(1)


def secret():
    """The mark follows a character that is special in URLs, commands or targets."""
    return "".join(random.choice(["", *":/?#@%[]. =&\\é", "%40", "//"]) + "zq" for _ in range(random.randint(1, 3)))


def credential():
    """A URL's parser ends the host at these characters, and would connect to what is before them."""
    return secret().translate(dict.fromkeys(map(ord, "/?#\\")))


def post_with_http_client(host, path, headers):
    with closing(http.client.HTTPConnection(host)) as connection:
        connection.request("POST", path, secret().encode(), headers)
        connection.getresponse().read()


async def post_with_aiohttp(url, headers):
    async with aiohttp.ClientSession() as session, session.post(url, data=secret(), headers=headers) as response:
        await response.read()


def call_with_grpc(target):
    with grpc.insecure_channel(target, [("grpc.enable_http_proxy", 0)]) as channel:
        channel.unary_unary(f"/{secret()}")(secret().encode(), timeout=0.01, metadata=[("zq", "zq")])


def stay_on_this_host(event, arguments):
    """Some clients take credentials for a part of the host's name."""
    if event == "socket.getaddrinfo" and arguments[0] != "127.0.0.1":
        raise OSError("unknown host")


def main(port, redis_url, folder):
    sys.addaudithook(stay_on_this_host)
    cache, client = redis.Redis.from_url(redis_url), httpx.Client()
    for _ in range(ROUNDS):
        host = random.choice(["", f"{credential()}@", f"{credential()}:{credential()}@"]) + f"127.0.0.1:{port}"
        path, headers = f"/{secret()}?{secret()}#{secret()}", {"X-zq": secret()}
        url = f"http://{host}{path}"
        for function, *arguments in (
            (post_with_http_client, host, path, headers),
            (urllib.request.urlopen, url, b"zq"),
            (requests.post, url, secret()),
            (client.post, url),
            (asyncio.run, post_with_aiohttp(url, headers)),
            (cache.set, secret(), secret()),
            (cache.execute_command, f"GET {secret()}"),
            (cache.execute_command, secret()),
            (cache.auth, secret()),
            (call_with_grpc, f"unix:{folder}/{credential()}"),
        ):
            with suppress(Exception):
                function(*arguments)


if __name__ == "__main__":
    main(*sys.argv[1:])
