"""The app configuration of the admin site."""

from django.contrib.admin.apps import SimpleAdminConfig


class OperatorsAdminConfig(SimpleAdminConfig):
    """Configures Django's admin with a custom site.

    The admin pages are not imported until the URLs are loaded, because they take 15 MiB of memory and only the web
    server needs them.
    """

    default_site = "ingest.ui.admin.site.OperatorsSite"
