"""Runs only Celery's ``worker`` and ``beat`` commands: ``python -m phlareweb.celery_main worker -P solo ...``.

``celery -A phlareweb worker ...`` is equivalent, but also imports Celery's other commands and an interactive shell
library. That costs 13 MiB and 0.1 s in each of five processes.
"""

from phlareweb.server.host import server_process  # noqa: F401

# isort: split
import click
from celery.bin.base import CLIContext
from celery.bin.beat import beat
from celery.bin.worker import worker

from phlareweb.celery import app
from phlareweb.server.up.preload import rarely_collect


def main() -> None:
    """Run the Celery command given on the command line."""
    rarely_collect()
    commands = click.Group("celery", commands={"worker": worker, "beat": beat})
    commands(obj=CLIContext(app=app, no_color=True, workdir=None, quiet=True), auto_envvar_prefix="CELERY")


if __name__ == "__main__":
    main()
