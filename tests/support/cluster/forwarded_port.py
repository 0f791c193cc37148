"""A forwarded port, as ``ssh -L`` makes it: the server sees connections of the user who forwards them."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

#: The user ``nobody``.
OTHER_USER = 65534

_PROGRAM = """
import asyncio, contextlib, encodings.idna, os, sys

async def copy(reader, writer):
    with contextlib.suppress(OSError), contextlib.closing(writer):
        while data := await reader.read(65536):
            writer.write(data)
            await writer.drain()

async def forward(from_client, to_client):
    from_server, to_server = await asyncio.open_connection("127.0.0.1", int(sys.argv[1]))
    await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))

async def main():
    server = await asyncio.start_server(forward, "127.0.0.1", 0)
    os.setuid(int(sys.argv[2]))  # after the imports, which that user may be unable to read
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()

asyncio.run(main())
"""


@contextmanager
def forwarded_port(target_port: int, user_id: int) -> Iterator[int]:
    """Yield a local port whose connections a process of this user forwards. Another user's needs root."""
    command = [sys.executable, "-c", _PROGRAM, str(target_port), str(user_id)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield int(process.stdout.readline())
        finally:
            process.kill()
