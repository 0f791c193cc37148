"""``manage.py makemigrations``, modified to ignore help texts, verbose names and choices."""

from django.core.management.commands import makemigrations

from phlareweb.server.management.schema_changes import SchemaChanges


class Command(makemigrations.Command):
    """Creates migrations for schema changes only."""

    autodetector = SchemaChanges
