"""Reads a command line: the default service name, the project's folder and package, and the interpreter's options."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable, Sequence
from itertools import pairwise

#: Script and module names that do not identify a program. The name of the folder is used instead.
_GENERIC_NAMES = frozenset(
    {"", "-", "__main__", "api", "app", "application", "asgi", "bash", "config", "main", "manage", "run", "server"}
    | {"sh", "src", "wsgi"}
)
_GENERIC_SCRIPTS = frozenset({"__main__", "app", "asgi", "main", "manage", "run", "server", "wsgi"})
#: Servers that take the application as an argument.
_SERVERS = frozenset({"daphne", "granian", "gunicorn", "hypercorn", "uvicorn", "waitress-serve"})
_CELERY = frozenset({"celery", "celeryd"})
#: Programs that wait for work or for a user, and Django's and Flask's commands that do.
_RESIDENT_PROGRAMS = (
    _SERVERS
    | _CELERY
    | {"arq", "dramatiq", "dramatiq-gevent", "huey_consumer", "ipykernel_launcher", "ipython", "ipython3", "jupyter"}
    | {"jupyter-lab", "jupyter-notebook", "pyuwsgi", "rq", "rqworker", "supervisord", "taskiq", "uwsgi"}
)
_RESIDENT_COMMANDS = frozenset(
    {"db_worker", "qcluster", "rqworker", "run_huey", "rundramatiq", "runserver", "runworker", "shell", "shell_plus"}
)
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
)
#: The options of servers whose value can look like an application.
_SERVER_OPTIONS = frozenset({"-b", "-c", "--bind", "--config", "--http", "--loop", "--ws"})
_PYTHON = r"(?:python|pypy)[0-9.t]*"
_APPLICATION = r"([A-Za-z_]\w*)(?:\.\w+)*(?::[\w.()]+)?"
#: Unlike ``_APPLICATION``, this matches no file name, class or port.
_CERTAIN_APPLICATION = r"([A-Za-z_]\w*)(?:\.\w+)*(?::[A-Za-z_].*|\.[aw]sgi)"


def program_name(command: Sequence[str], folder: str | os.PathLike[str]) -> str:
    """Return the name of the program that ``command`` starts in the working directory ``folder``."""
    # A server may have replaced its arguments with a title, such as "gunicorn: master [shop.wsgi]".
    words = unwrap(re.split(r"[\s\[\]()]+", command[0]) if len(command) == 1 else command)
    names = [os.path.basename(word).removesuffix(":") for word in words]
    if not _CELERY.isdisjoint(names):
        found = _celery_application(words)
    elif not _SERVERS.isdisjoint(names):
        found = _served_package(words[min(at for at, name in enumerate(names) if name in _SERVERS) + 1 :])
    else:
        script = _script(words[1:] if is_python(words) else words)
        found = os.path.basename(script).removesuffix(".py")
        if script.endswith(".py"):
            folder = os.path.dirname(os.path.join(folder, script))
    return os.path.basename(os.path.normpath(folder)) or "python" if found in _GENERIC_NAMES else found


def run_name(command: Sequence[str]) -> str:
    """Return the name of a run of the interpreter's command line, such as ``job.py`` or ``manage.py migrate``.

    It is empty for a server, a worker or a prompt. Arguments may be users' data, so they are left out.
    """
    if not (script := _script(command[1:]) if is_python(command) else ""):
        return "python -c" if is_python(command) and "-c" in command else ""
    at = next(at for at, word in enumerate(command) if at and word.startswith(script))
    program, argument = os.path.basename(script).removesuffix(".py"), "".join(command[at + 1 : at + 2])
    name = command[at] if command[at - 1] == "-m" else os.path.basename(script)
    if program in _WITH_COMMANDS and argument.isidentifier():
        return "" if argument in _RESIDENT_COMMANDS else f"{name} {argument}"
    return "" if program in _RESIDENT_PROGRAMS else name


def application_package(command: Sequence[str]) -> str:
    """Return the package of the application that a web server or Celery runs, or an empty string.

    Other commands do not show it: ``python -m shop`` looks like ``python -m flask``.
    """
    names = list(map(os.path.basename, command))
    if not _CELERY.isdisjoint(names):
        found = _celery_application(command)
    else:
        words = command[min((at for at, name in enumerate(names) if name in _SERVERS), default=len(names)) :]
        arguments = (word for before, word in pairwise(words) if before not in _SERVER_OPTIONS)
        found = next((match[1] for word in arguments if (match := re.fullmatch(_CERTAIN_APPLICATION, word))), "")
    return "" if found in ("celery", "django") else found


def folder_name(command: Sequence[str], folder: str) -> str:
    """Return the name under ``PHLARE_AGENT_NAMING=folder``: that of a Python script, or else that of the folder."""
    scripts = [word for word in command[1:] if word.endswith(".py")]
    if scripts and os.path.basename(command[0]).startswith("python"):
        folder, script = os.path.split(os.path.normpath(os.path.join(folder, scripts[0])))
        if (name := script.removesuffix(".py")) not in _GENERIC_SCRIPTS:
            return name
    return os.path.basename(folder) or "python"


def project_folder(command: Sequence[str], folder: str) -> str:
    """Return the folder of the Python script that ``command`` runs, or else the working directory ``folder``."""
    words = unwrap(command)
    script = _script(words[1:] if is_python(words) else words)
    return os.path.dirname(os.path.join(folder, script)) if script.endswith(".py") else folder


def is_python(command: Sequence[str]) -> bool:
    """Return whether the first word is a Python interpreter."""
    return bool(command) and re.fullmatch(_PYTHON, os.path.basename(command[0])) is not None


def isolating_flag(command: Sequence[str], shebang: Sequence[str] = ()) -> str:
    """Return the Python option that would prevent the profiler from being injected, if there is one.

    Both the command line and the script's shebang line are checked.
    """
    words = unwrap([*shebang, *command])
    arguments = iter(words[1:] if is_python(words) else ())
    for word in arguments:
        if not word.startswith("-") or word == "-":
            break
        flags, option, value = (*re.split("([cmWX])", word, maxsplit=1), "", "")[:3]
        if word.startswith("--"):
            continue
        if found := re.search("[IES]", flags):
            return f"-{found[0]}"
        if option in ("c", "m"):
            break
        if option and not value:
            next(arguments, None)
    return ""


def unwrap(command: Sequence[str]) -> list[str]:
    """Return ``command`` without leading wrappers such as ``uv run`` and ``env NAME=value``."""
    words = list(command)
    while words and (wrapper := os.path.basename(words[0])) in _WRAPPERS:
        rest, skip = words[1:], _WRAPPERS[wrapper]
        while rest and rest[0] != "-m" and (skip or rest[0].startswith("-") or "=" in rest[0]):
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
    for word, following in zip(words, [*words[1:], ""], strict=True):
        if word in ("-A", "--app") or word.startswith("--app="):
            return re.split(r"[.:]", word.removeprefix("--app=") if "=" in word else following)[0]
    return "celery"


def _served_package(words: Iterable[str]) -> str:
    """Return the package name from the argument that looks most like an application, such as ``shop.wsgi:app``.

    Both positional arguments and the values of options are considered.
    """
    likely = [match for word in words if not word.endswith(".py") and (match := re.fullmatch(_APPLICATION, word))]
    return max(likely, key=lambda match: (":" in match[0], "." in match[0]))[1] if likely else ""


def _script(words: Sequence[str]) -> str:
    """Return the script path or the package name that an interpreter command runs, or an empty string if it runs
    neither.
    """
    for at, word in enumerate(words):
        if word == "-c":
            break
        if word == "-m":
            return "".join(words[at + 1 : at + 2]).partition(".")[0]
        if not word.startswith("-") and words[at - 1 : at] not in (["-W"], ["-X"]):
            return word.rstrip("/")
    return ""
