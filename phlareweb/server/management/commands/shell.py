"""``manage.py shell``: Django's shell, with the querier and the ring preloaded."""

from typing import Any

from django.conf import settings
from django.core.management.commands import shell

from ingest.wiring import processes


class Command(shell.Command):
    """Opens a Python shell on the configured data directory."""

    help = f"{shell.Command.help} The variables `querier`, `ring` and `settings` give access to the running database."

    def get_namespace(self, **options: Any) -> dict[str, Any]:
        """Add ``querier``, ``ring`` and ``settings`` to Django's shell namespace."""
        names: dict[str, Any] = super().get_namespace(**options)
        if options.get("no_imports"):
            return names
        return {**names, "querier": processes.get_querier(), "ring": processes.get_ring(), "settings": settings}
