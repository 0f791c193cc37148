"""The web server with the product's settings: ``python -m phlareweb.web_main --host 0.0.0.0 --port 4040``.

``granian phlareweb.wsgi:application`` serves the same site, but without the request budget of :mod:`phlareweb.gateway`.
It also holds only 1 024 connections, idle ones included, and closes an idle one after a minute.
"""

from __future__ import annotations

import argparse
import json
import logging
import os
import resource
import signal
import sys
from functools import partial
from pathlib import Path

from granian.constants import Interfaces, Loops
from granian.errors import FatalError
from granian.http import HTTP1Settings
from granian.server import Server

from phlareweb.env import Environment
from phlareweb.gateway.application import load_gateway
from phlareweb.web_server import BACKLOG, MAX_CONNECTIONS, OTHER_FILES, connections_within, web_server

#: How long requests under way may take once the server is told to end.
KILL_SECONDS = 12
#: Signals that end a server.
ENDING = (signal.SIGTERM, signal.SIGINT)
_WSGI_MODULE = "phlareweb.wsgi"


def main() -> None:
    """Serve until told to end."""
    arguments = _arguments()
    chosen = web_server(Environment(os.environ))
    connections = connections_within(_raise_open_files(MAX_CONNECTIONS + OTHER_FILES))
    server = Server(
        f"{_WSGI_MODULE}:application",  # for the process title
        address=arguments.host,
        port=arguments.port,
        interface=Interfaces.RSGI,
        websockets=False,
        loop=Loops.auto,  # see phlareweb.gateway.event_loop
        workers=arguments.workers,
        backlog=BACKLOG,
        backpressure=connections,
        # Counts from the last answer on as well, which makes it the time an idle connection is kept.
        http1_settings=HTTP1Settings(header_read_timeout=int(chosen.idle_seconds * 1000)),
        log_dictconfig=json.loads(arguments.log_config.read_text(encoding="utf-8")) if arguments.log_config else None,
        workers_kill_timeout=KILL_SECONDS,
        respawn_failed_workers=arguments.workers > 1,
    )
    if connections < MAX_CONNECTIONS:
        logging.getLogger("_granian").warning(
            "A web process holds %d connections, idle ones included, because of the limit of open files; "
            "raise it to %d for %d (ulimit -n, LimitNOFILE=)",
            connections,
            MAX_CONNECTIONS + OTHER_FILES,
            MAX_CONNECTIONS,
        )
    # Held back while a process is made: between its first moment and its own handlers a signal would be lost.
    os.register_at_fork(
        before=partial(signal.pthread_sigmask, signal.SIG_BLOCK, ENDING),
        after_in_parent=partial(signal.pthread_sigmask, signal.SIG_UNBLOCK, ENDING),
        after_in_child=partial(_end_when_told, os.getpid()),
    )
    try:
        server.serve(target_loader=partial(load_gateway, _WSGI_MODULE, chosen), wrap_loader=False)
    except FatalError:
        sys.exit(1)


def _end_when_told(parent: int) -> None:
    """Give a process that will serve its own way to end, until the server sets handlers in it.

    It has those of its parent, which only note a signal, here in a copy of the parent's memory: a server told to end
    while it starts waited until its processes were killed.
    """
    if os.getppid() == parent:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # comes to all of a terminal's processes; the parent ends this one
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m phlareweb.web_main", description=main.__doc__)
    parser.add_argument("--host", default="127.0.0.1", help="address to listen on (default: %(default)s)")
    parser.add_argument("--port", type=int, default=4040, help="port to listen on (default: %(default)s)")
    parser.add_argument("--workers", type=int, default=1, help="processes (default: %(default)s)")
    parser.add_argument("--log-config", type=Path, help="file with a logging configuration as JSON")
    return parser.parse_args()


def _raise_open_files(wanted: int) -> int:
    """Raise the soft limit of open files as far as it is needed and allowed; returns what holds, for children too."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return soft


if __name__ == "__main__":
    main()
