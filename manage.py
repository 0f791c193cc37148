#!/usr/bin/env python
"""The entry point for management commands. ``python manage.py up`` starts the whole server."""

import os
import sys

from phlareweb import requirements


def main() -> None:
    requirements.require_server()
    from phlareweb.server.up import preload

    preload.prepare(sys.argv[1:])
    from phlareweb.server.launcher.manage import run

    # The import above has removed the value of another project.
    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "phlareweb.settings")
    run(sys.argv)


if __name__ == "__main__":
    main()
