"""Scripts that wait in a library: ``clients.py LIBRARY PORTS``. Prints the seconds of each step by its own clock.

A step is named ``request`` or ``pause``. Its time belongs to the lines of the functions whose names begin with that
word: the line that waits, or the one that it waits for. ``start_loop`` and ``await_step`` enclose the steps.
"""

import asyncio
import json
import sys
import time
from collections import Counter
from contextlib import contextmanager

HOST, LONG, SHORT, PAUSE = "127.0.0.1", 3, 0.5, 1.5
PORTS = json.loads(sys.argv[2])
URL = f"http://{HOST}:{PORTS['http']}"
seconds = Counter()


@contextmanager
def timed(step):
    began = time.monotonic()
    yield
    seconds[step] += time.monotonic() - began


def start_loop(run, *arguments):
    run(*arguments)


async def await_step(future):
    await future


def pause():
    with timed("pause"):
        time.sleep(PAUSE)


async def pause_task(sleep=asyncio.sleep):
    with timed("pause"):
        await sleep(PAUSE)


def with_websockets():
    from websockets.asyncio.client import connect

    async def request(connection):
        with timed("request"):
            await connection.send(str(LONG))
            await connection.recv()

    async def main():
        async with connect(f"ws://{HOST}:{PORTS['http']}/socket", ping_interval=0.4, proxy=None) as connection:
            await request(connection)
            await pause_task()

    start_loop(asyncio.run, main())


def with_pyzmq():
    import zmq.asyncio

    async def request(socket):
        with timed("request"):
            await socket.send(str(LONG).encode())
            await asyncio.wait_for(socket.recv(), 60)

    async def main():
        with zmq.asyncio.Context() as context, context.socket(zmq.REQ) as socket:
            socket.connect(f"tcp://{HOST}:{PORTS['zmq']}")
            await request(socket)
            await pause_task()

    start_loop(asyncio.run, main())


def with_asyncssh():
    import asyncssh

    async def request(connection):
        with timed("request"):
            await asyncio.gather(connection.run(str(LONG)), connection.run(str(SHORT)))

    async def main():
        isolated = {"known_hosts": None, "client_keys": None, "agent_path": None, "config": None}
        async with asyncssh.connect(HOST, PORTS["ssh"], username="test", password="test", **isolated) as connection:
            await request(connection)
            await pause_task()

    start_loop(asyncio.run, main())


def with_paramiko():
    import paramiko

    def request(transport):
        with timed("request"), transport.open_session() as channel:
            channel.exec_command(str(LONG))
            channel.recv_exit_status()

    with paramiko.Transport((HOST, PORTS["ssh"])) as transport:
        transport.connect(username="test", password="test")
        request(transport)
        pause()


def with_tornado():
    from tornado import gen, httpclient, ioloop

    @gen.coroutine
    def request(client):
        with timed("request"):
            yield [client.fetch(f"{URL}/wait/{LONG}"), client.fetch(f"{URL}/wait/{SHORT}")]

    async def main():
        await await_step(request(httpclient.AsyncHTTPClient()))
        await pause_task(gen.sleep)

    start_loop(ioloop.IOLoop.current().run_sync, main)


def with_twisted():
    from twisted.internet import defer, reactor, task
    from twisted.web.client import Agent

    async def request():
        with timed("request"):
            await Agent(reactor).request(b"GET", f"{URL}/wait/{LONG}".encode())

    async def main():
        await request()
        await pause_task(lambda delay: task.deferLater(reactor, delay))

    reactor.callWhenRunning(lambda: defer.ensureDeferred(main()).addBoth(lambda _: reactor.stop()))
    start_loop(reactor.run)


def with_dask():
    import dask

    def request_part(delay):
        time.sleep(delay)

    def request():
        with timed("request"):
            dask.compute(*map(dask.delayed(request_part), (LONG, SHORT)), scheduler="threads", num_workers=2)

    request()
    pause()


def with_curl_cffi():
    from curl_cffi import AsyncSession

    async def request(session):
        with timed("request"):
            await asyncio.gather(session.get(f"{URL}/wait/{LONG}"), session.get(f"{URL}/wait/{SHORT}"))

    async def main():
        async with AsyncSession(trust_env=False) as session:
            await request(session)
            await pause_task()

    start_loop(asyncio.run, main())


def with_socketio():
    import socketio

    async def request(client):
        with timed("request"):
            await client.call("wait", LONG)

    async def main():
        async with socketio.AsyncSimpleClient() as client:
            await client.connect(URL)
            await request(client)
            await pause_task()

    start_loop(asyncio.run, main())


globals()[f"with_{sys.argv[1]}"]()
print(json.dumps(seconds))
