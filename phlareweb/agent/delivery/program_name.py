"""Reads a command line: the default service name, the project's folder and package, and the interpreter's options.

Arguments may be users' data or secrets. A word becomes a name only if it is in a position that names code, or if the
project has a module of that name.
"""

from __future__ import annotations

import os
import re
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

#: Script and module names that do not identify a program. The name of the folder is used instead.
_GENERIC_NAMES = frozenset(
    {"", "-", "__main__", "api", "app", "application", "asgi", "bash", "config", "main", "manage", "run", "server"}
    | {"sh", "src", "wsgi"}
)
#: Servers that take the application as an argument.
_SERVERS = frozenset({"daphne", "granian", "gunicorn", "hypercorn", "uvicorn", "waitress-serve"})
_CELERY = frozenset({"celery", "celeryd"})
#: Programs that wait for a user, or for work that is measured as calls, and Django's commands that do. Any other worker
#: is a run, because its waits would otherwise be in no table.
_RESIDENT_PROGRAMS = (
    _SERVERS
    | _CELERY
    | {"dramatiq", "dramatiq-gevent", "ipykernel_launcher", "ipython", "ipython3", "jupyter"}
    | {"jupyter-lab", "jupyter-notebook", "pyuwsgi", "rq", "rqworker", "supervisord", "uwsgi"}
)
_WORKER_COMMANDS = frozenset({"db_worker", "qcluster", "rqworker", "run_huey", "rundramatiq", "runworker"})
_RESIDENT_COMMANDS = frozenset({"rqworker", "rundramatiq", "runserver", "shell", "shell_plus"})
_UNMEASURED_WORKERS = frozenset({"arq", "huey_consumer", "taskiq"})
_QUEUE_WORKERS = frozenset({"celeryd", "dramatiq", "dramatiq-gevent", "huey_consumer", "rqworker"})
_TEST_RUNNERS = frozenset({"behave", "coverage", "nose2", "nox", "py.test", "pytest", "test", "tox", "unittest"})
_WITH_COMMANDS = frozenset({"django", "django-admin", "manage"})
#: Commands that run one other program, with the number of words that follow them before it, options aside.
_WRAPPERS = {
    **dict.fromkeys(("ddtrace-run", "env", "nice", "nohup", "opentelemetry-instrument", "time", "uvx"), 0),
    **dict.fromkeys(("conda", "hatch", "pdm", "pipenv", "pipx", "pixi", "poetry", "timeout", "uv"), 1),
}
#: The options of wrappers that take a value. Those of opentelemetry-instrument all do.
_WRAPPER_OPTIONS = frozenset(
    {"-n", "-p", "-s", "-u", "-w", "--directory", "--env-file", "--extra", "--from", "--group", "--index", "--name"}
    | {"--package", "--project", "--python", "--spec", "--with", "--with-editable", "--with-requirements"}
    | {"-C", "-k", "--chdir", "--config-setting", "--default-index", "--extra-index-url", "--find-links", "--index-url"}
    | {"--kill-after", "--pip-args", "--signal", "--unset"}
)
#: The options of servers whose value can look like an application.
_SERVER_OPTIONS = r"-[bce]|--(?:bind|config|env|header|http|loop|ws|[\w-]*password)"
_PYTHON = r"(?:python|pypy)[0-9.t]*"
_APPLICATION = r"([A-Za-z_]\w*)(?:\.\w+)*(?::[\w.()]+)?"
#: Unlike ``_APPLICATION``, this matches no file name, class or port.
_CERTAIN_APPLICATION = r"([A-Za-z_]\w*)(?:\.\w+)*(?::[A-Za-z_].*|\.[aw]sgi)"


class _Invocation(NamedTuple):
    """What a command runs."""

    option: str = ""  #: ``-c`` or ``-m``, if either is used
    target: str = ""  #: a path or a module; empty for ``-c``, standard input and the prompt
    arguments: Sequence[str] = ()
    flags: str = ""  #: the letters of the interpreter's options that take no value

    @property
    def program(self) -> str:
        """The name of the package, or that of the file without ``.py``."""
        if self.option == "-m":
            return self.target.partition(".")[0]
        return os.path.basename(self.target).removesuffix(".py")

    @property
    def script(self) -> str:
        """The path of the ``.py`` file, or an empty string."""
        return self.target if not self.option and self.target.endswith(".py") else ""


def program_name(command: Sequence[str], folder: str | os.PathLike[str]) -> str:
    """Return the name of the program that ``command`` starts in the working directory ``folder``."""
    # A server may have replaced its arguments with a title, such as "gunicorn: master [shop.wsgi]".
    words = unwrap(re.split(r"[\s\[\]()]+", command[0]) if len(command) == 1 else command)
    if (name := _application(words, _APPLICATION, folder)) is None:
        invocation = _parse(words)
        name, folder = invocation.program, os.path.dirname(os.path.join(folder, invocation.script))
    if name in _GENERIC_NAMES:
        name = os.path.basename(os.path.normpath(folder)) or "python"
    return with_role(name, words)


def with_role(project: str, command: Sequence[str]) -> str:
    """Return a project's name, with ``-worker`` if the command runs its tasks.

    Under one name, a web server and a worker would be one service, and each would hide the other's outage.
    """
    invocation = _parse([word.removesuffix(":") for word in command if word])  # also a title
    is_distinct = project == invocation.program or "worker" in project
    return f"{project}-worker" if _is_queue_worker(invocation) and not is_distinct else project


def run_name(command: Sequence[str], has_terminal: bool = True) -> str:
    """Return the name of a run of the interpreter's command line, such as ``job.py`` or ``manage.py migrate``.

    It is empty for a prompt, and for a server or worker whose work is measured as calls.
    Without a terminal as its input, the interpreter reads a script.
    """
    invocation = _parse(command) if is_python(command) else _Invocation()
    if invocation.option == "-c":
        return "python -c"
    if not invocation.target:
        reads_script = is_python(command) and not has_terminal and "i" not in invocation.flags
        return "python -" if invocation.arguments or reads_script else ""
    name, subcommand = os.path.basename(invocation.target), "".join(invocation.arguments[:1])
    if invocation.program in _WITH_COMMANDS and subcommand.isidentifier():
        return "" if subcommand in _RESIDENT_COMMANDS else f"{name} {subcommand}"
    return "" if invocation.program in _RESIDENT_PROGRAMS else name


def is_server(command: Sequence[str]) -> bool:
    """Return whether a command is known to serve requests or tasks. ``celery inspect``, for example, does not."""
    invocation = _parse(command)
    is_runserver = invocation.program in _WITH_COMMANDS and "runserver" in invocation.arguments[:1]
    return invocation.program in _SERVERS or is_runserver or _is_queue_worker(invocation)


def _is_queue_worker(invocation: _Invocation) -> bool:
    if invocation.program in _WITH_COMMANDS:
        return not _WORKER_COMMANDS.isdisjoint(invocation.arguments[:1])
    if invocation.program in ("celery", "rq", "taskiq"):
        return "worker" in invocation.arguments
    return invocation.program in _QUEUE_WORKERS


def is_test_run(command: Sequence[str]) -> bool:
    """Return whether the interpreter's command line runs a test suite."""
    return run_name(command).rpartition(" ")[2] in _TEST_RUNNERS


def application_package(command: Sequence[str]) -> str:
    """Return the package of the application that a web server or Celery runs, or an empty string.

    Other commands do not show it: ``python -m shop`` looks like ``python -m flask``.
    """
    package = _application(command, _CERTAIN_APPLICATION, os.curdir) or ""
    return "" if package in ("celery", "django") else package


def launcher_name(command: Sequence[str]) -> str:
    """Return the path or the name of the program that a command runs, unless that is a module or a ``.py`` file."""
    invocation = _parse(unwrap(command))
    return "" if invocation.option or invocation.script else invocation.target


def command_package(command: Sequence[str], launcher_text: str) -> str:
    """Return the package of the tool that a command runs, such as ``pylint``, or an empty string.

    ``launcher_text`` is the beginning of the file :func:`launcher_name`. Servers, test runners and Django's commands
    only run the user's code, so they have no such package.
    """
    invocation = _parse(unwrap(command))
    if invocation.program in _RESIDENT_PROGRAMS | _UNMEASURED_WORKERS | _TEST_RUNNERS | _WITH_COMMANDS:
        return ""
    if invocation.option == "-m":
        return invocation.program
    entry_point = re.search(
        r"^from (\w+)[\w.]* import (\w+)$.*sys\.exit\(\2\b", launcher_text, re.MULTILINE | re.DOTALL
    )
    return entry_point[1] if entry_point else ""


def project_folder(command: Sequence[str], folder: str) -> str:
    """Return the folder of the Python script that ``command`` runs, or else the working directory ``folder``."""
    script = _parse(unwrap(command)).script
    return os.path.dirname(os.path.join(folder, script)) if script else folder


def is_python(command: Sequence[str]) -> bool:
    """Return whether the first word is a Python interpreter."""
    return bool(command) and re.fullmatch(_PYTHON, os.path.basename(command[0])) is not None


def isolating_flag(command: Sequence[str], shebang: Sequence[str] = ()) -> str:
    """Return the Python option that would prevent the profiler from being injected, if there is one.

    Both the command line and the script's shebang line are checked.
    """
    return next((f"-{flag}" for flag in _parse(unwrap([*shebang, *command])).flags if flag in "IES"), "")


def unwrap(command: Sequence[str]) -> list[str]:
    """Return ``command`` without leading wrappers such as ``uv run`` and ``env NAME=value``."""
    words = list(command)
    while words and (wrapper := os.path.basename(words[0])) in _WRAPPERS:
        rest, skip = words[1:], _WRAPPERS[wrapper]
        while rest and rest[0] not in ("-", "-m") and (skip or rest[0].startswith("-") or "=" in rest[0]):
            word = rest.pop(0)
            is_otel_option = wrapper == "opentelemetry-instrument" and re.fullmatch(r"--\w+", word)
            if word in _WRAPPER_OPTIONS or is_otel_option:
                del rest[:1]
            elif not word.startswith("-") and skip:
                skip -= 1
        if not rest:
            break
        words = rest
    return words


def _celery_application(words: Sequence[str]) -> str:
    for word, following in pairwise([*words, ""]):
        if word in ("-A", "--app") or word.startswith("--app="):
            return re.split(r"[.:]", word.removeprefix("--app=") if "=" in word else following)[0]
    return "celery"


def _application(words: Sequence[str], pattern: str, folder: str | os.PathLike[str]) -> str | None:
    """Return the package that a web server or Celery is given, which may be empty. None for other commands."""
    invocation = _parse(words)
    names = [name.removesuffix(":") for name in (invocation.program, *map(os.path.basename, invocation.arguments))]
    position = next((index for index, name in enumerate(names) if name in _SERVERS | _CELERY), None)
    if position is None:
        return None
    arguments = invocation.arguments[position:]
    is_celery = names[position] in _CELERY
    package = _celery_application(arguments) if is_celery else _served_package(arguments, pattern, folder)
    # A launcher may come before the server, but so may a script that has the server's name among its data.
    may_be_data = position > 0 and (is_python(words) or invocation.script)
    return None if may_be_data and not _has_module(folder, package) else package


def _served_package(arguments: Sequence[str], pattern: str, folder: str | os.PathLike[str]) -> str:
    """Return the package name from the argument that looks most like an application, such as ``shop.wsgi:app``."""
    ranks: dict[str, tuple[bool, ...]] = {}
    for previous, word in pairwise(["", *arguments]):
        match = re.fullmatch(pattern, word)
        if match is None or word.endswith(".py") or re.fullmatch(_SERVER_OPTIONS, previous):
            continue
        is_positional = not previous.startswith("-") or "=" in previous
        if is_positional or re.fullmatch(_CERTAIN_APPLICATION, word) or _has_module(folder, match[1]):
            ranks[match[1]] = max(ranks.get(match[1], ()), (is_positional, ":" in word, "." in word))
    return max(ranks, key=ranks.__getitem__, default="")


def _has_module(folder: str | os.PathLike[str], name: str) -> bool:
    return name.isidentifier() and any(os.path.exists(os.path.join(folder, name + suffix)) for suffix in ("", ".py"))


def _parse(command: Sequence[str]) -> _Invocation:
    """Read a command as Python does. Options may be combined, and joined to their value: ``-uc``, ``-Bmpip``."""
    words, flags = iter(command[1:] if is_python(command) else command), ""
    while (word := next(words, "")).startswith("-") and word not in ("-", "--"):
        if word == "--check-hash-based-pycs":
            next(words, "")
        elif not word.startswith("--"):
            letters, option, value = (*re.split("([cmWX])", word[1:], maxsplit=1), "", "")[:3]
            flags += letters
            if option and not value:
                value = next(words, "")
            if option in ("c", "m"):
                return _Invocation(f"-{option}", value if option == "m" else "", list(words), flags)
    path = next(words, "") if word == "--" else word
    return _Invocation("", "" if path == "-" else path.rstrip("/"), list(words), flags)
