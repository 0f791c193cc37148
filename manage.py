#!/usr/bin/env python
"""The entry point for management commands. ``python manage.py up`` starts the whole server."""

import os
import sys
from importlib.util import find_spec

from phlareweb.server.up import preload


def main() -> None:
    if find_spec("django") is None:
        sys.exit(
            "This Python lacks packages of the server: run `make up` once, then .venv/bin/python manage.py COMMAND"
        )
    preload.prepare(sys.argv[1:])
    from phlareweb.server.launcher.manage import run

    # The import above has removed the value of another project.
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")
    run(sys.argv)


if __name__ == "__main__":
    main()
