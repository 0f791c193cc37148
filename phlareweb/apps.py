"""The project's own Django app, which provides the system checks for settings and the ``up`` command."""

from django.apps import AppConfig


class PhlarewebConfig(AppConfig):
    """Registers the system checks."""

    name = "phlareweb"

    def ready(self) -> None:
        import phlareweb.config.checks  # noqa: F401  registers on import, which needs the apps to be loaded
