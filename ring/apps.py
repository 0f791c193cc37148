"""The ring as a Django app."""

from django.apps import AppConfig


class RingAppConfig(AppConfig):
    """Registers the system checks. The ring has no models: its state is in Redis."""

    name = "ring"
    verbose_name = "Ring"

    def ready(self) -> None:
        import ring.checks  # noqa: F401  (registration is the point)
