"""A base class for commands whose help ends with examples."""

from argparse import RawDescriptionHelpFormatter
from typing import Any

from django.core.management.base import BaseCommand


class CommandWithExamples(BaseCommand):
    """Prints ``examples`` below the options in the help, without rewrapping them."""

    examples: str

    def create_parser(self, prog_name: str, subcommand: str, **kwargs: Any) -> Any:
        """Return a parser with the examples as its epilog."""
        kwargs.update(epilog=self.examples, formatter_class=RawDescriptionHelpFormatter)
        return super().create_parser(prog_name, subcommand, **kwargs)
