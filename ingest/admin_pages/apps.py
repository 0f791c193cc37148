"""The app configuration of the admin site."""

from django.contrib.admin.apps import SimpleAdminConfig


class OperatorsAdminConfig(SimpleAdminConfig):
    """Django's admin with a custom site.

    The pages are only loaded with the URL configuration, because they take 15 MiB and only the web server needs them.
    """

    default_site = "ingest.admin_pages.site.OperatorsSite"
