"""The console entry points: ``phlareweb`` (equivalent to ``manage.py``) and ``phlare``.

All imports are lazy, because the server and the client's packages are optional, and ``phlare run`` must start quickly.
"""

from __future__ import annotations

import os
import sys


def phlareweb() -> None:
    """Run a management command."""
    from phlareweb import requirements

    requirements.require_server()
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
    if sys.argv[1:2] == ["dump"]:
        _prefer_own_modules()
        from phlareweb.cli.dump import dump

        dump(sys.argv[2:])
    if sys.argv[1:2] == ["attach"]:
        _prefer_own_modules()
        from phlareweb.cli.attach import attach

        attach(sys.argv[2:])
    if sys.argv[1:] == ["--version"]:
        from phlareweb.agent.config import VERSION

        print("phlare", VERSION)
        return
    from phlareweb.host.lazy_imports import defer_imports

    defer_imports(["phlareweb.cli"])
    try:
        from phlareweb.cli.main import cli

        cli(prog_name="phlare")
    except Exception:
        # Reading the metadata takes longer than most commands, so the packages are checked only after a failure.
        from phlareweb import requirements

        requirements.require_client()
        raise


def _prefer_own_modules() -> None:
    """Search the profiled program's PYTHONPATH last, because its modules may shadow the standard library."""
    theirs = {os.path.abspath(folder) for folder in os.environ.get("PYTHONPATH", "").split(os.pathsep)}
    sys.path.sort(key=theirs.__contains__)
