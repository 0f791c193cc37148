"""The part of ``up`` that lasts: it builds and runs the supervisor, without Django.

``up`` needs Django only for its checks. It then replaces its process with this module, which frees two thirds of its
memory. The process keeps its id, its children and its lock on the data directory.

After its checks, ``up`` replaces itself with a supervisor that has no Django, which frees about 40 MiB. The process id
stays the same, so service managers notice nothing. With ``--reload``, it keeps Django.
"""

import json
import os
import random
import sys
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NoReturn

import msgspec

from ingest.jit import compilation, kernel_cache
from phlareweb.host.data_dir import redis_socket
from phlareweb.host.home import HOME
from phlareweb.host.local_servers import LocalServer, recorded
from phlareweb.server.up import probes
from phlareweb.server.up.backoff import Backoff
from phlareweb.server.up.children import Children
from phlareweb.server.up.console import Console
from phlareweb.server.up.forks import Forks, HandedOverServer, end_ahead, hand_over_ahead, take_over_ahead
from phlareweb.server.up.machine import Supervision
from phlareweb.server.up.plan import Launch, Probe, plan, ring_environment, shared_environment
from phlareweb.server.up.sources import SourceWatch
from phlareweb.server.up.supervisor import Supervisor
from phlareweb.server.up.terminal import Terminal

#: The folders that ``--reload`` watches.
SOURCE_FOLDERS = ("phlareweb", "ring", "ingest", "templates")
_NEXT_STEPS = (
    "Next, in another terminal:",
    "  phlareweb demo                 load the profiles of an example shop",
    "  phlare run -- python app.py    profile your own program",
)
#: Carries the state across ``exec``. A file could not, because the disk may be full.
_STATE_VARIABLE = "_PHLAREWEB_SUPERVISION"
_PROCESS_NAME = Path("/proc/self/comm")


@dataclass(frozen=True, slots=True)
class _State:
    launch: Launch
    fork_server: HandedOverServer | None
    process_name: str


def supervise(launch: Launch, forks: Forks | None) -> int:
    """Run the server until it is stopped, and return the exit code."""
    options = launch.options
    with recorded(LocalServer(options.url, str(options.data_dir), str(HOME), ring_environment(options))):
        return _supervisor(launch, forks).run()


def supervise_lightly(launch: Launch) -> int:
    """Like :func:`supervise`. If a fork server is used, replaces this process and does not return."""
    if launch.options.can_fork:
        _replace_process(launch)
    end_ahead()
    return supervise(launch, None)


def _replace_process(launch: Launch) -> NoReturn:
    name = ""
    with suppress(OSError):
        name = _PROCESS_NAME.read_text(encoding="latin-1").rstrip()
    state = json.dumps(asdict(_State(launch, hand_over_ahead(), name)), default=str)
    os.set_inheritable(launch.lock, True)
    sys.stdout.flush()
    sys.stderr.flush()
    os.chdir(HOME)  # Python looks for the module here first
    # The arguments are not read. They stay, like the name, so that operators find the process as they started it.
    os.execve(sys.executable, [sys.executable, "-m", __name__, *sys.argv], {**os.environ, _STATE_VARIABLE: state})


def _resume() -> int:
    written = json.loads(os.environ.pop(_STATE_VARIABLE))
    state = msgspec.convert(written, _State, dec_hook=lambda _path_type, text: Path(text))
    os.set_inheritable(state.launch.lock, False)
    with suppress(OSError):
        _PROCESS_NAME.write_text(state.process_name, encoding="latin-1")
    take_over_ahead(state.fork_server)
    return supervise(state.launch, Forks())


def _supervisor(launch: Launch, forks: Forks | None) -> Supervisor:
    options, log = launch.options, launch.log
    processes = plan(options)
    names = [process.rules.name for process in processes]
    is_terminal = sys.stdout.isatty() and "NO_COLOR" not in os.environ
    write = _write_to_terminal if log is None else Terminal(_write_to_terminal, log).write
    console = Console(write, names, use_colour=is_terminal, clock=time.monotonic)
    return Supervisor(
        processes,
        Supervision([process.rules for process in processes], Backoff(), random.random),
        Children(HOME, console.output, forks),
        console,
        {**os.environ, **shared_environment(options)},
        {
            Probe.RUNS: lambda: True,
            Probe.STARTED: lambda: True,
            Probe.FORKS: lambda: forks is not None and forks.is_loaded(),
            Probe.KERNELS: _has_first_kernels,
            Probe.REDIS: lambda: probes.redis_responds(redis_socket(options.data_dir)),
            Probe.WEB: probes.Background(lambda: probes.web_has_started(options.url, options.web_workers)),
        },
        lambda: _ready_text(options.url, log),
        SourceWatch(HOME / name for name in SOURCE_FOLDERS) if launch.reloads else None,
    )


def _has_first_kernels() -> bool:
    """Return whether ingesters can start.

    The kernels that ingesters need first must be compiled, and the compiler process must still be running. If that
    process had died, each ingester would compile the remaining kernels itself.
    """
    return not kernel_cache.missing(compilation.first_kernel_modules()) and compilation.is_under_way()


def _ready_text(url: str, log: Path | None) -> str:
    """Return the message to print once all processes are running."""
    health = probes.health_of(url)
    if health is None or health["pushes"] != "none":
        lines = [f"phlareweb is ready at {url}", *_NEXT_STEPS]
    else:
        lines = [f"phlareweb runs at {url}. {health['summary']}"]
    return "\n".join([*lines, *([f"Logs are in {log}; --verbosity 2 shows them here."] if log else [])])


def _write_to_terminal(data: bytes) -> None:
    """Write process output to stdout. A closed pipe must not stop the server."""
    try:
        sys.stdout.buffer.write(data)
        sys.stdout.buffer.flush()
    except BrokenPipeError:
        sys.stdout = open(os.devnull, "w", encoding="utf-8")  # noqa: SIM115  lives as long as the process


if __name__ == "__main__":
    sys.exit(_resume())
