#!/usr/bin/env python
"""The entry point for management commands. ``python manage.py up`` starts the whole server."""

import os
import sys
from importlib import import_module
from importlib.util import find_spec

from phlareweb.up import preload


def main() -> None:
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")
    if find_spec("django") is None:
        sys.exit(
            "This Python lacks packages of the server: run `make up` once, then .venv/bin/python manage.py COMMAND"
        )
    preload.prepare(sys.argv[1:])
    import_module("phlareweb.launcher.manage").run(sys.argv)


if __name__ == "__main__":
    main()
