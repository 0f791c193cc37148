"""``phlareweb phlare``: runs the ``phlare`` CLI without installing it."""

from django.core.management.base import BaseCommand

from phlareweb.cli.main import cli


class Command(BaseCommand):
    """Forwards all arguments to the ``phlare`` CLI. Django's standard options do not apply."""

    help = "Run a subcommand of phlare: push, query, diff, top, export, sql, tail, doctor, limits or tokens."
    requires_system_checks: list[str] = []

    def run_from_argv(self, argv: list[str]) -> None:
        """Run the CLI, bypassing Django's argument parsing."""
        cli(args=argv[2:], prog_name="phlareweb phlare")
