"""``phlare run``: starts an uploader, then replaces its own process with the profiled program.

The program therefore has the pid, the signals and the exit status that it would have without the profiler. Only where
something would otherwise be lost does this process stay as its parent: see ``init_process``. This command uses the
standard library only, so that it starts quickly and works in any environment.
"""

from __future__ import annotations

import argparse
import json
import os
import re
import signal
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import NoReturn

from phlareweb.agent import injected
from phlareweb.agent.delivery import protocol
from phlareweb.agent.delivery.program_name import (
    application_package,
    command_package,
    is_server,
    isolating_flag,
    launcher_name,
    program_name,
    project_folder,
    unwrap,
)
from phlareweb.agent.delivery.validation import format_labels, is_server_url, parse_label, parse_labels
from phlareweb.cli.init_process import fork_program, fork_unobtrusively, is_below_entry_script
from phlareweb.cli.python_command import shebang_of, with_interpreter
from phlareweb.cli.run_summary import run_history
from phlareweb.common.text.token_text import clean_token, header_problem
from phlareweb.host.output_files import SAVED_RUN, check_replaceable

SUMMARY = "Run a Python program and profile it, including its child processes: phlare run -- python app.py"
_DETAILS = (
    "COMMAND may be a script, a server, a worker, a test or a notebook: phlare run -- gunicorn shop.wsgi. At exit, "
    "standard error shows the time by line of your code. No server is needed. With --url, only a terminal gets this "
    "report, and a link to the run follows."
)
_LAUNCHER_BYTES = 1024


def run(arguments: Sequence[str]) -> NoReturn:
    """Run the command in ``arguments`` with the profiler."""
    parser = _parser()
    options = parser.parse_args(arguments)
    command = options.command[1:] if options.command[:1] == ["--"] else options.command
    if options.module is not None:
        command = ["-m", *options.module, *options.command]
    if command in ([], ["-m"]):
        parser.error("COMMAND is missing")
    command = with_interpreter(command)
    service = options.service or _default_service(command)
    try:
        url = options.url or _variable("PHLARE_URL") or _variable("PHLARE_AGENT_URL")
        settings = _settings(options, service, url)
        files = {
            name: writable_path(path, name) for name in ("output", "html", "save") if (path := getattr(options, name))
        }
        history_key = run_history.history_key(os.path.abspath(os.curdir), command)
        against = _baseline_path(options.against, history_key) if options.against else ""
    except ValueError as error:
        parser.error(str(error))
    if (executable := _find_executable(command[0])) is None:
        sys.exit(f"Error: {command[0]}: No such file or directory")
    ends_container = os.getpid() == 1
    init, awaits_files = None, False
    if options.init or ends_container:
        init = fork_program()
    elif (is_in_container := is_below_entry_script()) or files:
        awaits_files = not is_in_container
        init = fork_unobtrusively(is_in_container)
    if flag := isolating_flag(command, shebang_of(executable)):
        _warn(f"not profiled: python {flag} does not load the profiler. Remove {flag}, or use phlare attach.")
    else:
        settings[protocol.PROJECT_VARIABLE] = project_folder(command, os.path.abspath(os.curdir))
        # Workers that a server spawns have another command line.
        if not _variable("PHLARE_AGENT_PACKAGES") and (package := application_package(command)).isidentifier():
            settings["PHLARE_AGENT_PACKAGES"] = package
        run_options = {
            "service": service,
            "output": "",
            **files,
            "is_wrapper": unwrap(command) != command,
            "is_server": is_server(unwrap(command)),
            "has_url": bool(url),
            "against": against,
            "history_key": history_key,
            "command_package": command_package(command, _launcher_text(command)),
        }
        tenant = settings.get("PHLARE_AGENT_TENANT", "")
        address = _start_profiling(
            settings, run_options | {"ends_container": ends_container, "awaits_files": awaits_files, "tenant": tenant}
        )
        if init is not None and address:
            with suppress(OSError):
                init.connect(f"\0{address}")
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and the command would inherit that
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        sys.exit(f"Error: {command[0]}: {error.strerror}")


def _parser() -> argparse.ArgumentParser:
    usage = "phlare run [OPTIONS] [--] COMMAND..."
    parser = argparse.ArgumentParser("phlare run", usage, SUMMARY, _DETAILS, allow_abbrev=False)
    add = parser.add_argument
    add("--service", help="Service name. Default: OTEL_SERVICE_NAME, or the name of the program.")
    add(
        "--release",
        help="Release of the program. Default: PHLARE_AGENT_RELEASE, OpenTelemetry's service.version, SENTRY_RELEASE, "
        "DD_VERSION, or the git commit.",
    )
    add(
        "-l",
        "--label",
        action="append",
        default=[],
        metavar="NAME=VALUE",
        help="Label to add to all profiles; repeatable.",
    )
    add("--memory", action="store_true", help="Also profile allocations and memory in use.")
    add("--native-memory", action="store_true", help="Like --memory, including what C libraries get from malloc.")
    add("--source", action="store_true", help="Also send the source text of hot functions to the server.")
    add("--sql", action="store_true", help="Also send SQL statements, with all literals removed.")
    add("--save", metavar="FILE", help="Also save the whole run, for --against, phlare show and phlare push.")
    add(
        "--against",
        metavar="FILE",
        help="Print what has changed since a saved run. With last, that is the previous run of the same command in "
        "this folder.",
    )
    add("-o", "--output", metavar="FILE", help="Also save the profile of the whole run, as pprof.")
    add("--html", metavar="FILE", help="Also save the tables of lines and a flame graph, as one HTML file.")
    add(
        "--init",
        action="store_true",
        help="Stay as the program's parent, like tini: forward signals, reap orphans, and exit after the last upload. "
        "The default for a container's process 1.",
    )
    add("--url", help="URL of the server (PHLARE_URL). Default: the server that you run on this machine.")
    add("--token", help="API token, if access control is on (PHLARE_TOKEN).")
    add("--tenant", help="Tenant id, if multi-tenancy is on (PHLARE_TENANT).")
    add("--json", action="store_true", help=argparse.SUPPRESS)  # every command accepts it; the output is the program's
    add(
        "-m",
        dest="module",
        nargs=argparse.REMAINDER,
        help="Run a module with its arguments, like python -m. COMMAND may also be a .py file.",
    )
    add("command", nargs=argparse.REMAINDER, help=argparse.SUPPRESS)
    return parser


def _default_service(command: Sequence[str]) -> str:
    configured = _variable("PHLARE_AGENT_APPLICATION") or _variable("OTEL_SERVICE_NAME")
    return configured or program_name(command, os.path.abspath(os.curdir))


def _settings(options: argparse.Namespace, service: str, url: str) -> dict[str, str]:
    """Return the environment variables that configure the profiler. Raises ValueError, whose message contains no
    secrets.
    """
    if url and not is_server_url(url):
        raise ValueError("--url is not valid. Write http://host:4040, and percent-encode / ? # in a password.")
    token = clean_token(options.token or _variable("PHLARE_TOKEN"))
    tenant = (options.tenant or _variable("PHLARE_TENANT")).strip()
    if problem := header_problem(token, "token") or header_problem(tenant, "tenant id"):
        raise ValueError(problem)
    settings = {
        "PHLARE_AGENT_URL": url.rstrip("/"),
        protocol.LOCAL_URL_VARIABLE: "" if url else _local_url(),
        "PHLARE_AGENT_APPLICATION": service,
        "PHLARE_AGENT_TOKEN": token,
        "PHLARE_AGENT_TENANT": tenant,
        "PHLARE_AGENT_MEMORY": "1" if options.memory else "",
        "PHLARE_AGENT_NATIVE_MEMORY": "1" if options.native_memory else "",
        "PHLARE_AGENT_SOURCE": "1" if options.source else "",
        "PHLARE_AGENT_SQL": "1" if options.sql else "",
        "PHLARE_AGENT_LABELS": format_labels(_labels(options)),
    }
    return {name: value for name, value in settings.items() if value}


def _labels(options: argparse.Namespace) -> dict[str, str]:
    """Return the labels from the environment and the options. Raises ValueError."""
    labels = parse_labels(_variable("PHLARE_AGENT_LABELS"))
    for name, value in map(parse_label, options.label):
        labels[name] = value
        if re.search(r",\s*[A-Za-z_][\w.]*=", value):
            _warn(f"the label {name} has the value {value!r}. To add several labels, repeat the option: -l a=b -l c=d.")
    if release := (options.release or "").strip():
        labels |= {"release": release, "version": release}
    return labels


def _local_url() -> str:
    """Return the URL at which this user's server runs, or would run. Raises ValueError."""
    from phlareweb.host import local_servers  # its imports are slow, and not needed with a URL

    try:
        return local_servers.server_url()
    except local_servers.AmbiguousServerError as error:
        raise ValueError(str(error)) from error


def writable_path(output: str, option: str) -> str:
    """Return the absolute path of the file that an option names.

    Raises ValueError if the path is not writable, so that the problem is found before a long run and not after it.
    """
    path = os.path.abspath(output)
    if os.path.isdir(path) or not os.access(path if os.path.exists(path) else os.path.dirname(path), os.W_OK):
        raise ValueError(f"cannot write to {output}")
    try:
        check_replaceable(Path(path), {"output": "pprof", "html": "html", "save": SAVED_RUN}[option])
    except OSError as error:
        raise ValueError(f"cannot write to {output}: {error.strerror}") from error
    return path


def _baseline_path(name: str, history_key: str) -> str:
    """Return the absolute path of the run to compare with, or an empty string for the first run of a command.

    Raises ValueError if a named file is not a saved run, so that the problem is found before a long run.
    """
    if name == run_history.LAST:
        if (path := run_history.preceding(history_key, time.time_ns())) is None:
            _warn("no earlier run of this command in this folder is saved. This run will be the baseline of the next.")
        return str(path or "")
    from phlareweb.cli.run_summary.saved_run import SavedRunError, read_run  # slow to import

    try:
        read_run(Path(name))
    except SavedRunError as error:
        raise ValueError(str(error)) from error
    return os.path.abspath(name)


def _launcher_text(command: Sequence[str]) -> str:
    """Return the beginning of the file that a command runs, which may be the console script of a package."""
    with suppress(OSError), open(_find_executable(launcher_name(command)) or "", "rb") as file:
        return os.fsdecode(file.read(_LAUNCHER_BYTES))
    return ""


def _find_executable(name: str) -> str | None:
    candidates = [name] if os.sep in name else [os.path.join(folder, name) for folder in os.get_exec_path()]
    return next((path for path in candidates if os.path.isfile(path)), None)


def _start_profiling(settings: dict[str, str], run_options: dict[str, object]) -> str:
    """Start the uploader, prepare the environment, and return the uploader's address.

    If that fails, the address is empty, and the program runs without the profiler.
    """
    address = protocol.ADDRESS_PREFIX + os.urandom(8).hex() + protocol.file_id(2)
    secret = os.urandom(protocol.SECRET_BYTES // 2).hex()
    run_options = run_options | {"pid": os.getpid(), "start_ns": time.time_ns()}
    # Through a fork, so that the program neither waits for the uploader's interpreter nor becomes its parent.
    if (child := os.fork()) == 0:
        try:
            os.environ[protocol.UPLOADER_VARIABLE] = f"{address} {secret}"
            protocol.spawn_uploader(address, json.dumps(run_options))
            os._exit(0)
        except Exception as error:
            _warn(f"not profiled: cannot start the uploader process: {error}")
        finally:
            os._exit(1)
    with suppress(ChildProcessError):  # SIGCHLD is ignored
        if os.waitpid(child, 0)[1]:
            return ""
    if "PHLARE_AGENT_TOKEN" in settings:
        os.environ.pop("PHLARE_AGENT_TOKEN_FILE", None)
    os.environ.update(settings)
    os.environ[protocol.UPLOADER_VARIABLE] = f"{address} {secret}"
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [*injected.__path__, _inherited_python_path()]))
    return address


def _inherited_python_path() -> str:
    """Return PYTHONPATH as this process got it. A tracer that is injected there removes itself when it starts."""
    with suppress(OSError), open("/proc/self/environ", "rb") as file:
        for variable in os.fsdecode(file.read()).split("\0"):
            if variable.startswith("PYTHONPATH="):
                return variable.partition("=")[2]
    return os.environ.get("PYTHONPATH", "")


def _variable(name: str) -> str:
    return os.environ.get(name, "").strip()


def _warn(text: str) -> None:
    print(f"phlare: {text}", file=sys.stderr, flush=True)
