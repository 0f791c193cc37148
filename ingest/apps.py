"""The Django app configuration."""

from django.apps import AppConfig


class IngestAppConfig(AppConfig):
    """Registers the database's models, commands and checks."""

    name = "ingest"
    verbose_name = "database"
    default_auto_field = "django.db.models.BigAutoField"
