"""``phlareweb collect_static``: writes compressed, content-hashed copies of the static files."""

from typing import Any

from django.core.management import call_command
from django.core.management.base import BaseCommand

from phlareweb.server.web import static_files


class Command(BaseCommand):
    """Collects the static files into the data directory. This is optional, but lets browsers cache them forever."""

    help = "Collect the static files into the data directory, compressed and with hashed names."
    requires_system_checks: list[str] = []

    def handle(self, *_args: Any, **_options: Any) -> None:
        if static_files.is_collected():
            self.stdout.write("The static files are collected.")
            return
        if not static_files.unpack_shipped():
            call_command("collectstatic", interactive=False, clear=True, verbosity=0, skip_checks=True)
        static_files.write_stamp()
