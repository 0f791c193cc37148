"""The console entry points: ``phlareweb`` (equivalent to ``manage.py``) and ``phlare``.

All imports are lazy, because dependencies may have to be installed first and ``phlare run`` must start quickly.
"""

from __future__ import annotations

import os
import sys

from phlareweb.host.home import HOME

_HELP_ARGUMENTS = frozenset({"-h", "--help", "help"})

_FIRST_HELP = """\
Usage: phlareweb COMMAND    run the server of a continuous-profiling database
       phlare COMMAND       push and query profiles

  phlareweb up      start the server; the first start installs the packages it needs
  phlareweb demo    fill it with profiles of a small shop
  phlare run        run a Python program and profile it; needs no other package
  phlare show       print or compare the runs that it has saved
  phlare doctor     find out why no profiles arrive

Each command has its own --help as soon as these packages are installed.
"""


def phlareweb() -> None:
    """Run a management command."""
    _prepare("phlareweb")
    os.environ["DJANGO_SETTINGS_MODULE"] = "phlareweb.settings"  # overrides another project's value
    from phlareweb.server.up import preload

    preload.prepare(sys.argv[1:])
    from phlareweb.server.launcher import manage

    manage.run(["phlareweb", *sys.argv[1:]])


def phlare() -> None:
    """Run the client."""
    if sys.argv[1:2] == ["run"]:
        _prefer_own_modules()
        from phlareweb.cli.run import run

        run(sys.argv[2:])
    if sys.argv[1:2] == ["show"]:
        _prefer_own_modules()
        from phlareweb.cli.show import show

        show(sys.argv[2:])
    _prepare("phlare")
    from phlareweb.cli.main import cli

    cli(prog_name="phlare")


def _prefer_own_modules() -> None:
    """Search the profiled program's PYTHONPATH last, because its modules may shadow the standard library."""
    theirs = {os.path.abspath(folder) for folder in os.environ.get("PYTHONPATH", "").split(os.pathsep)}
    sys.path[:] = [str(HOME), *sorted(sys.path, key=theirs.__contains__)]


def _prepare(command: str) -> None:
    """Install a command's dependencies if needed, and put the project's packages first on ``sys.path``."""
    from phlareweb.server.launcher import dependencies

    requirements = HOME / "requirements.txt"
    needs = dependencies.client_needs(requirements) if command == "phlare" else dependencies.server_needs(requirements)
    if not _HELP_ARGUMENTS.isdisjoint(sys.argv[1:]) and not dependencies.is_ready(needs):
        print(_FIRST_HELP, end="")
        sys.exit()
    if python := dependencies.ensure(needs):
        code = f"import sys; sys.argv.pop(0); from phlareweb.entry import {command}; {command}()"
        # Scripts of shared packages, such as py-spy, remain in the original environment's bin directory.
        os.environ["PATH"] = os.pathsep.join([*os.get_exec_path(), os.path.dirname(sys.executable)])
        os.execv(python, [python, "-P", "-c", code, *sys.argv])
    sys.path.insert(0, str(HOME))
