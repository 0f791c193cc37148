"""Runs the web server with the production settings: ``python -m phlareweb.web_main --host 0.0.0.0 --port 4040``.

``granian phlareweb.wsgi:application`` serves the same site, but without the request limits of
:mod:`phlareweb.server.gateway`, and closes idle connections after a minute. It does not report a client's port, so even
the server's owner needs credentials there.
"""

import argparse
import json
import logging
import os
import resource
import signal
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from phlareweb.server.host import server_process  # noqa: F401

# isort: split
from granian.constants import Interfaces, Loops
from granian.errors import FatalError
from granian.http import HTTP1Settings
from granian.server import Server
from granian.server.mp import WorkerProcess

from phlareweb.server.config.env import Environment
from phlareweb.server.config.web_server import BACKLOG, OPEN_FILES, WebServer, web_server
from phlareweb.server.gateway import event_loop  # noqa: F401 (registers the workers' event loop)

#: The grace period for in-flight requests at shutdown.
KILL_SECONDS = 12
#: The shutdown signals.
ENDING = (signal.SIGTERM, signal.SIGINT)
#: Below this limit, the agents of a fleet could leave no descriptors for Redis and the storage.
_FEW_OPEN_FILES = 16_384
_WSGI_MODULE = "phlareweb.wsgi"


def main() -> None:
    """Serve until SIGTERM or SIGINT."""
    arguments = _arguments()
    os.environ["PHLARE_BIND"] = arguments.host  # access control depends on it
    if arguments.workers == 1 or os.environ.get("PROMETHEUS_MULTIPROC_DIR"):
        _serve(arguments)
        return
    # Without a shared folder, each scrape would get the counters of whichever worker responds.
    with tempfile.TemporaryDirectory(prefix="phlareweb-metrics-") as folder:
        os.environ["PROMETHEUS_MULTIPROC_DIR"] = folder
        _serve(arguments)


def _serve(arguments: argparse.Namespace) -> None:
    chosen = web_server(Environment(os.environ))
    open_files = _raise_open_files(OPEN_FILES)
    # Forked workers share the libraries and kernels that `up` has loaded, which saves each of them 200 MiB. Granian has
    # no option for this. It spawns because an application may have started threads, which this process has not.
    WorkerProcess._spawn_method = "fork"
    server = Server(
        f"{_WSGI_MODULE}:application",  # for the process title
        address=arguments.host,
        port=arguments.port,
        interface=Interfaces.RSGI,
        websockets=False,
        loop=Loops.auto,  # see phlareweb.server.gateway.event_loop
        workers=arguments.workers,
        backlog=BACKLOG,
        # This timer restarts after each response, so it is also the idle connection timeout.
        http1_settings=HTTP1Settings(header_read_timeout=int(chosen.idle_seconds * 1000)),
        log_dictconfig=json.loads(arguments.log_config.read_text(encoding="utf-8")) if arguments.log_config else None,
        workers_kill_timeout=KILL_SECONDS,
        respawn_failed_workers=arguments.workers > 1,
    )
    if open_files < _FEW_OPEN_FILES:
        logging.getLogger("_granian").warning(
            "A web process may open only %d files, and each connection takes one, also while it is idle. Raise that "
            "limit (ulimit -n, LimitNOFILE=) to %d.",
            open_files,
            OPEN_FILES,
        )
    # Block shutdown signals during a fork. They would be lost until the child has installed its own handlers.
    os.register_at_fork(
        before=partial(signal.pthread_sigmask, signal.SIG_BLOCK, ENDING),
        after_in_parent=partial(signal.pthread_sigmask, signal.SIG_UNBLOCK, ENDING),
        after_in_child=partial(_reset_worker_signals, os.getpid()),
    )
    try:
        server.serve(target_loader=partial(_load_gateway, chosen), wrap_loader=False)
    except FatalError:
        sys.exit(1)


def _load_gateway(settings: WebServer) -> Callable[..., object]:
    """Return a worker's application. The imports are here, because only the workers set up Django."""
    from phlareweb.wsgi import application

    # isort: split
    from ingest.api.cost_limits import COST_LIMITS, push_capacity
    from ingest.wiring.queries import ADMISSION
    from phlareweb.server.gateway.application import Gateway
    from phlareweb.server.gateway.memory_limit import limit_memory

    threads = push_capacity(settings.threads).max_running + ADMISSION.capacity.max_running
    limit_memory(COST_LIMITS.watchdog.max_growth_bytes, 2 * threads)  # gRPC has as many as HTTP
    return Gateway(application, settings, ADMISSION, COST_LIMITS)


def _reset_worker_signals(parent: int) -> None:
    """Reset a new worker's signal handlers, so that the worker can be stopped before Granian installs its own handlers.

    The inherited handlers only set a flag in the worker's copy of the parent's memory. If they stayed installed, a
    shutdown during startup would hang until the workers were killed.
    """
    if os.getppid() == parent:
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        # Ctrl-C reaches the whole process group, and the parent process then stops the workers.
        signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ENDING)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m phlareweb.web_main", description=main.__doc__)
    parser.add_argument("--host", default="127.0.0.1", help="address to listen on (default: %(default)s)")
    parser.add_argument("--port", type=int, default=4040, help="port to listen on (default: %(default)s)")
    parser.add_argument("--workers", type=int, default=1, help="processes (default: %(default)s)")
    parser.add_argument("--log-config", type=Path, help="file with a logging configuration as JSON")
    return parser.parse_args()


def _raise_open_files(wanted: int) -> int:
    """Raise the soft open-file limit towards ``wanted``, and return the usable limit. Child processes inherit it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY or soft >= wanted:
        return wanted
    soft = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))
    return soft


if __name__ == "__main__":
    main()
