"""The Django app configuration."""

from django.apps import AppConfig
from django.db.backends.signals import connection_created

from ingest.adapters.db.thread_connections import close_when_thread_ends


class IngestAppConfig(AppConfig):
    """Registers the database's models, commands and checks."""

    name = "ingest"
    verbose_name = "database"
    default_auto_field = "django.db.models.BigAutoField"

    def ready(self) -> None:
        connection_created.connect(close_when_thread_ends)
