"""``phlareweb import_metrics``: imports metrics of any age from Prometheus or Mimir blocks, or from a file."""

import re
from argparse import ArgumentParser, ArgumentTypeError
from collections import Counter
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management.base import CommandError
from django.db import DatabaseError
from tqdm import tqdm

from ingest.application.importing import importer
from ingest.maintenance.importing.discovery import DiscoveredSources
from ingest.maintenance.importing.service import Importer, Receipt
from ingest.maintenance.importing.source import UnreadableSourceError
from ingest.management.examples import CommandWithExamples
from ingest.management.tenant_prompt import add_yes, confirm_if_new
from ingest.profiles.tenant import DEFAULT_TENANT
from ingest.storage.files.errors import StorageError
from phlareweb.cli.output import printable
from phlareweb.common.text.units import counted, format_duration, shown_ns

_EXAMPLES = """
The server can stay up during the import. If the command is interrupted, run it again: samples are deduplicated.

examples:
  phlareweb import_metrics /var/lib/prometheus/metrics2 --label cluster=eu   # data folder or snapshot
  phlareweb import_metrics mimir-blocks/team-a --tenant team-a               # a tenant of Mimir's bucket
  phlareweb import_metrics history.txt                                       # OpenMetrics with timestamps
"""


def _label(text: str) -> tuple[str, str]:
    found = re.fullmatch(r"(?!__)([a-zA-Z_][a-zA-Z0-9_]*)=(.*)", text)
    if found is None:
        raise ArgumentTypeError(f"{text!r} is not a label; write it like cluster=eu")
    return found[1], found[2]


class Command(CommandWithExamples):
    """Imports TSDB blocks and OpenMetrics files sequentially."""

    help = "Import TSDB blocks of Prometheus, Mimir or Thanos, and OpenMetrics text files, regardless of their age."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application
    examples = _EXAMPLES

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the options."""
        parser.add_argument("paths", nargs="+", type=Path, metavar="PATH", help="a block, a folder of blocks or a file")
        parser.add_argument("--tenant", default=DEFAULT_TENANT, help="default: %(default)s")
        parser.add_argument(
            "--label",
            action="append",
            default=[],
            type=_label,
            metavar="NAME=VALUE",
            help="add a label to the series that lack it; use this for each of Prometheus' external_labels",
        )
        parser.add_argument("--again", action="store_true", help="also import sources that were imported before")
        add_yes(parser)

    def handle(self, *_args: Any, **options: Any) -> None:
        """Import every readable source, then fail if any source was unreadable."""
        tenant, found = options["tenant"], DiscoveredSources()
        if tenant != DEFAULT_TENANT and not settings.INGEST.multitenancy_enabled:
            raise CommandError(f"Multi-tenancy is off, so queries read only the tenant {DEFAULT_TENANT}.")
        for path in options["paths"]:
            found.add(path)
        try:
            if tenant != DEFAULT_TENANT:
                confirm_if_new(tenant, options)
            if found.sources:
                with importer(tenant, tuple(dict(options["label"]).items())) as importing:
                    self._import(importing, found, options["again"])
        except (StorageError, DatabaseError, OSError) as error:
            raise CommandError(printable(f"The import stopped: {error}. Run the command again to resume.")) from error
        for note in found.notes:
            self.stdout.write(printable(note))
        if found.faults:
            raise CommandError("\n".join(["Nothing was imported from these sources:", *map(printable, found.faults)]))

    def _import(self, importing: Importer, found: DiscoveredSources, again: bool) -> None:
        samples, left_out = 0, Counter[str]()
        total = sum(source.size_bytes for source in found.sources)
        with tqdm(total=total, unit="B", unit_scale=True, disable=None, leave=False) as bar:
            for number, source in enumerate(found.sources, 1):
                done = bar.n + source.size_bytes
                try:
                    earlier = None if again else importing.receipt(source)
                    receipt = earlier or importing.run(source, bar.update)
                except (UnreadableSourceError, PermissionError) as error:
                    found.faults.append(str(error))
                    result = "cannot be read"
                else:
                    samples += 0 if earlier else receipt.samples
                    left_out.update(receipt.left_out)
                    result = f"{'imported before, ' if earlier else ''}{_summary(receipt)}"
                bar.update(done - bar.n)
                bar.clear()
                self.stdout.write(printable(f"[{number}/{len(found.sources)}] {source.name}: {result}"))
        self.stdout.write(f"Imported {counted(samples, 'sample')} into the tenant {importing.tenant}.")
        for reason, count in left_out.most_common():
            self.stdout.write(printable(f"Left out {counted(count, 'sample')}: {reason}."))
        if period_ns := importing.policy.periods.otherwise_ns:
            self.stdout.write(f"Retention deletes samples when they are {format_duration(period_ns / 1e9)} old.")


def _summary(receipt: Receipt) -> str:
    times = f" from {shown_ns(receipt.first_ns)} to {shown_ns(receipt.last_ns)} UTC" if receipt.samples else ""
    left_out = f", {sum(receipt.left_out.values())} left out" if receipt.left_out else ""
    return f"{counted(receipt.samples, 'sample')}{times}{left_out}"
