"""Loopback servers that respond after the seconds that a request names. Prints their ports, and ends with its input."""

import asyncio
import json
import sys

import asyncssh
import socketio
import zmq.asyncio
from aiohttp import web

HOST = "127.0.0.1"


async def respond(request):
    await asyncio.sleep(float(request.match_info["seconds"]))
    return web.Response(text="done")


async def respond_on_websocket(request):
    await (connection := web.WebSocketResponse()).prepare(request)
    async for message in connection:
        await asyncio.sleep(float(message.data))
        await connection.send_str("done")
    return connection


async def respond_to_event(_client, seconds):
    await asyncio.sleep(seconds)
    return "done"


async def serve_http():
    application, events = web.Application(), socketio.AsyncServer()
    events.on("wait", respond_to_event)
    events.attach(application)
    application.add_routes([web.get("/wait/{seconds}", respond), web.get("/socket", respond_on_websocket)])
    await (runner := web.AppRunner(application)).setup()
    await web.TCPSite(runner, HOST, 0).start()
    return runner.addresses[0][1]


class PasswordServer(asyncssh.SSHServer):
    def password_auth_supported(self):
        return True

    def validate_password(self, _username, password):
        return password == "test"


async def respond_to_command(process):
    """The command is only a number. Nothing is executed."""
    await asyncio.sleep(float(process.command))
    process.stdout.write("done")
    process.exit(0)


async def serve_ssh():
    key = asyncssh.generate_private_key("ssh-ed25519")
    server = await asyncssh.create_server(
        PasswordServer, HOST, 0, server_host_keys=[key], process_factory=respond_to_command
    )
    return server.get_port()


async def respond_to_messages(socket):
    while True:
        await asyncio.sleep(float(await socket.recv()))
        await socket.send(b"done")


async def main():
    socket = zmq.asyncio.Context().socket(zmq.REP)
    ports = {"zmq": socket.bind_to_random_port(f"tcp://{HOST}"), "http": await serve_http(), "ssh": await serve_ssh()}
    responder = asyncio.create_task(respond_to_messages(socket))
    print(json.dumps(ports), flush=True)
    await asyncio.to_thread(sys.stdin.read)
    responder.cancel()


asyncio.run(main())
