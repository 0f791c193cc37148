"""``phlare attach``: profiles a running Python program from a separate process.

Like ``phlare run``, it uses the standard library only, except to upload to a server.
"""

from __future__ import annotations

import argparse
import json
import os
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn
from urllib.parse import urlencode

from phlareweb.agent.delivery.process_slots import host_label
from phlareweb.agent.delivery.procfs import program_start_ns
from phlareweb.agent.delivery.program_name import program_name
from phlareweb.agent.delivery.reporter import say
from phlareweb.attach import processes
from phlareweb.attach.cpu_sampler import CpuSampler, can_sample
from phlareweb.attach.permission import circumstances, may_inspect, what_it_needs
from phlareweb.attach.sampler import Sampler, SamplerError, find_program
from phlareweb.attach.windows import Window, windows
from phlareweb.cli.interrupts import stopped_by_ctrl_c
from phlareweb.cli.run import writable_path
from phlareweb.cli.run_summary import run_history
from phlareweb.cli.run_summary.attached_report import AttachedReport
from phlareweb.cli.run_summary.layout import report_lines
from phlareweb.cli.run_summary.saved_run import SavedRun, encode_run
from phlareweb.common.text.terminal import printable_lines
from phlareweb.common.text.token_text import clean_token, header_problem
from phlareweb.common.text.units import quantity
from phlareweb.common.text.urls import InvalidUrlError, parse_address
from phlareweb.common.time_units import NS_PER_SECOND
from phlareweb.host.distributions import client_installation
from phlareweb.host.local_servers import AmbiguousServerError, is_own, server_url
from phlareweb.host.output_files import SAVED_RUN, write_output

if TYPE_CHECKING:
    from phlareweb.cli.attach_outbox import Outbox

SUMMARY = "Profile the running Python process PID until it ends or you press Ctrl-C. The program needs no changes."
_DETAILS = (
    "Without a server, and on a terminal, the time by line of your code follows at the end. For gunicorn or Celery, "
    "give the PID of the master process and pass --children. You need permission to trace the process: run the "
    "command as root if the process belongs to another user."
)
#: The polling interval while waiting for a restart.
_PAUSE_SECONDS = 0.5


class AttachError(Exception):
    """The command fails with exit code 1. The message may have several lines."""


def attach(arguments: Sequence[str]) -> NoReturn:
    """Profile the process that ``arguments`` name, and exit."""
    parser = create_parser()
    options = parser.parse_args(arguments)
    try:
        _complete(options)
    except (ValueError, AmbiguousServerError) as error:
        parser.error(str(error))
    try:
        _profile(options)
    except AttachError as error:
        sys.exit(printable_lines(f"Error: {error}".splitlines()).rstrip())
    except (KeyboardInterrupt, BrokenPipeError):  # a second Ctrl-C, or `phlare attach | head`
        sys.exit(1)
    sys.exit()


def create_parser() -> argparse.ArgumentParser:
    """Return the parser of the command's arguments."""
    parser = argparse.ArgumentParser("phlare attach", description=SUMMARY, epilog=_DETAILS, allow_abbrev=False)
    add = parser.add_argument
    add("pid", type=_integer_up_to(sys.maxsize), metavar="PID")
    add(
        "--children",
        action="store_true",
        help="Also profile the Python processes that the target starts, such as workers.",
    )
    add(
        "--follow",
        action="store_true",
        help="When the process ends, wait until the same command is started again, and profile the new process.",
    )
    add("--wall", action="store_true", help="Measure wall time, which includes waiting, instead of CPU time.")
    add(
        "--native",
        action="store_true",
        help="Also show C, C++ and Cython frames. Each sample then pauses the program for longer.",
    )
    add("--service", metavar="NAME", default="", help="Service name. Default: the name of the program.")
    add(
        "-l",
        "--label",
        action="append",
        type=_label,
        default=[],
        metavar="NAME=VALUE",
        help="Label as name=value; repeatable.",
    )
    add(
        "--rate",
        type=_integer_up_to(1000),
        default=100,
        metavar="N",
        help="Samples per second, up to 1000. Default: %(default)s.",
    )
    add(
        "--every",
        type=_integer_up_to(300),
        default=10,
        metavar="SECONDS",
        help="Seconds between pushes, up to 300. Default: %(default)s.",
    )
    add("--save", metavar="FILE", default="", help="Also save the report, for phlare show.")
    add("--url", help="URL of the server (PHLARE_URL). Default: the server that you run on this machine.")
    add("--token", help="API token, if access control is on (PHLARE_TOKEN).")
    add("--tenant", help="Tenant id, if multi-tenancy is on (PHLARE_TENANT).")
    add("--json", action="store_true", help="Print JSON.")
    return parser


def _integer_up_to(maximum: int) -> Callable[[str], int]:
    def integer(text: str) -> int:
        if (number := int(text)) < 1:
            raise argparse.ArgumentTypeError(f"{number} is less than 1")
        if number > maximum:
            raise argparse.ArgumentTypeError(f"{number} is more than {maximum}")
        return number

    return integer


def _label(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals or not name:
        raise argparse.ArgumentTypeError(f"{text!r} is not a label; write name=value")
    return name, value


def _complete(options: argparse.Namespace) -> None:
    """Add the environment's values and the local server. Raises ValueError and AmbiguousServerError."""
    for name in ("url", "token", "tenant"):
        if getattr(options, name) is None:
            setattr(options, name, os.environ.get(f"PHLARE_{name.upper()}", ""))
    options.token, options.tenant = clean_token(options.token), options.tenant.strip()
    if problem := header_problem(options.token, "token") or header_problem(options.tenant, "tenant id"):
        raise ValueError(problem)
    if options.save:
        writable_path(options.save, "save")
    if not options.url and is_own(url := server_url()):
        if command := client_installation():
            say("Your server gets no profiles, because uploads need the extra [client]:", f"  {command}")
        else:
            options.url = url
    elif options.url and (command := client_installation()):
        sys.exit(f"Uploads of `phlare attach` need the extra [client]:\n  {command}")


def _profile(options: argparse.Namespace) -> None:
    pid, period_ns = options.pid, NS_PER_SECOND // options.rate
    _check(pid, _without_credentials(options.url))
    command, owner = processes.command_of(pid), processes.owner_of(pid)
    name = options.service or program_name(command, processes.folder_of(pid))
    time_type = "wall" if options.wall else "cpu"
    # As in `phlare run`, a deployment's log gets no report.
    prints_report = not options.url or sys.stderr.isatty()
    report = AttachedReport(program_start_ns(pid), period_ns, options.wall) if prints_report or options.save else None
    stop = threading.Event()

    with _outbox(options, name, stop) as outbox, stopped_by_ctrl_c(stop):
        if outbox is None:
            say(f"Profiling process {pid} as {name}, without a server. Ctrl-C shows the report.")
        else:
            query = urlencode({"query": f"{{service_name={json.dumps(name)}}}"})
            say(f"Profiling process {pid} as {name}: {outbox.url}/explore?{query}")
        for life_pid in _lives(pid, command, owner, stop) if options.follow else [pid]:
            for window in _sample(life_pid, options, stop):
                if report is not None:
                    report.add(window)
                if window.times and outbox is not None:
                    outbox.add(window, time_type, period_ns)
                _show(window, time_type, "" if outbox is None else outbox.delay, options.json)
    if report is not None:
        history_key = run_history.history_key(os.getcwd(), ["attach", *command])
        _deliver(report.saved_run(name, history_key), options.save, prints_report)
    if outbox is not None and outbox.delay:
        raise AttachError(f"The last profiles were not sent. {outbox.delay}")


def _outbox(options: argparse.Namespace, service: str, stop: threading.Event) -> AbstractContextManager[Outbox | None]:
    if not options.url:
        return nullcontext()
    from phlareweb.cli.attach_outbox import open_outbox

    series = {**host_label(socket.gethostname(), os.environ), **dict(options.label)}
    labels = [("service_name", service), ("__name__", "wall" if options.wall else "process_cpu"), *series.items()]
    return open_outbox(options.url, options.token, options.tenant, labels, stop)


def _sample(pid: int, options: argparse.Namespace, stop: threading.Event) -> Iterator[Window]:
    try:
        if not options.wall and not options.native and can_sample(pid, options.children):
            yield from CpuSampler(pid, options.rate, options.children).windows(options.every, stop)
        else:
            sampler = Sampler(_py_spy(pid, options), pid, options.rate, options.children, options.wall, options.native)
            yield from windows(sampler, options.every, stop)
    except SamplerError as error:
        if "python" in str(error).lower() and not options.children:
            raise AttachError(
                f"Process {pid} is not a Python process. Use --children to profile its Python child processes."
            ) from error
        raise AttachError(f"py-spy cannot read process {pid}: {error}") from error


def _deliver(run: SavedRun, save: str, prints_report: bool) -> None:
    content = encode_run(run)
    if prints_report:
        say("", *(report_lines(run) or [f"phlare: {run.service} had no samples. For its waiting, pass --wall."]))
    with suppress(OSError):  # a container may have no writable home
        run_history.store(run.history_key, run.start_ns, content)
    if save:
        try:
            write_output(Path(save), content, SAVED_RUN)
        except OSError as error:
            raise AttachError(f"Cannot save the report to {save}: {error.strerror}.") from error
        say(f"Saved: {save}")


def _py_spy(pid: int, options: argparse.Namespace) -> str:
    if (program := find_program()) is None:
        reason = (
            "--wall and --native need py-spy."
            if options.wall or options.native
            else f"Process {pid} is not Python 3.11 to 3.15 with the GIL, or this sandbox has no scheduler statistics. "
            "For its Python children, pass --children. Other cases need py-spy."
        )
        raise AttachError(f"{reason} Install it with:\n  {sys.executable} -m pip install py-spy")
    return program


def _without_credentials(url: str) -> str:
    """Return "" for an invalid URL, whose password cannot be found."""
    try:
        return parse_address(url).url
    except InvalidUrlError:
        return ""


def _check(pid: int, url: str) -> None:
    """Raise an error with instructions if the process cannot be profiled."""
    if processes.owner_of(pid) is None:
        raise AttachError(
            f"There is no process {pid}. Inside a container, only the container's own processes are visible."
        )
    if not may_inspect(pid):
        # Under sudo, neither this shell's variables nor this user's list of servers is available.
        given = [name for name in ("PHLARE_TOKEN", "PHLARE_TENANT") if os.environ.get(name)]
        kept = [f"--preserve-env={','.join(given)}"] if given else []
        command = [*kept, os.path.abspath(sys.argv[0]), *sys.argv[1:], *[f"--url={url}"] * bool(url)]
        raise AttachError(what_it_needs(pid, circumstances(processes.owner_of(pid)), command))


def _lives(pid: int, command: tuple[str, ...], owner: int | None, stop: threading.Event) -> Iterator[int]:
    """Yield ``pid``. After it exits, yield each new process of the same user with the same command line."""
    while True:
        yield pid
        if stop.is_set():
            return
        others = processes.running(command, owner)
        say(f"Process {pid} has ended; waiting until it is started again")
        while not (new_pids := processes.running(command, owner) - others):
            if stop.wait(_PAUSE_SECONDS):
                return
        pid = min(new_pids)
        say(f"Profiling process {pid}")


def _show(window: Window, time_type: str, waiting: str, as_json: bool) -> None:
    """Print the total time of a sampling window. If uploads are delayed, also print the reason."""
    total_ns = window.times.total()
    if as_json:
        document = {
            "from_ms": window.began_ns // 1_000_000,
            "type": time_type,
            "total_ns": total_ns,
            "waiting": waiting,
        }
        print(json.dumps(document), flush=True)
        return
    ended = time.strftime("%H:%M:%S", time.localtime((window.began_ns + window.elapsed_ns) / NS_PER_SECOND))
    where = f" in {window.processes} processes" if window.processes > 1 else ""
    delay = f"; uploads are delayed: {waiting}" if waiting else ""
    line = f"{ended}  {quantity(total_ns, 'nanoseconds')} of {time_type} time{where}{delay}"
    print(printable_lines([line]), end="", flush=True)
