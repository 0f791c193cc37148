"""The app configuration of the admin site."""

from django.contrib.admin.apps import SimpleAdminConfig


class OperatorsAdminConfig(SimpleAdminConfig):
    """Configures Django's admin with a custom site.

    The admin pages take 15 MiB and only the web server needs them, so they are not imported until the URLs are loaded.
    """

    default_site = "ingest.admin_pages.site.OperatorsSite"
