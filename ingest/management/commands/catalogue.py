"""``phlareweb catalogue``: lists the block catalogue, rebuilds it from the bucket, or quarantines a block."""

from argparse import ArgumentParser
from typing import Any

from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError
from tqdm import tqdm

from ingest.adapters.catalogue.block_quarantine import put_back, quarantine
from ingest.adapters.catalogue.identity_records import upload_bucket
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.application import installation
from ingest.maintenance.retention.plan import BlockState
from ingest.models import BlockRecord, MetricBlockRecord
from ingest.operations.identity import MismatchError
from ingest.storage.files.errors import StorageError


class Command(BaseCommand):
    """Lists or rebuilds the catalogue."""

    help = "List the blocks in the catalogue with their state, or rebuild the catalogue from the bucket."
    requires_system_checks = ("phlare",)  # the other checks import the whole web application

    def add_arguments(self, parser: ArgumentParser) -> None:
        """Declare the actions."""
        parser.add_argument("action", choices=["list", "rebuild", "set-aside", "put-back"], help="what to do")
        parser.add_argument("block", nargs="?", help="id of the block (required by the actions set-aside and put-back)")
        parser.add_argument("--tenant", help="list only the blocks of this tenant")

    def handle(self, *args: Any, **options: Any) -> None:
        """Run the action."""
        match options["action"]:
            case "list":
                self._list(options["tenant"])
            case "rebuild":
                self._rebuild()
            case action:
                self._move(action, options["block"])

    def _move(self, action: str, block: str | None) -> None:
        """Quarantine a block, which excludes it from queries, or restore it."""
        if block is None:
            raise CommandError(f"Name a block, as in: catalogue {action} 01HZX...")
        is_put_back = action == "put-back"
        try:
            installation.require_own_bucket(blocks_bucket())
            was_there = (put_back if is_put_back else quarantine)(upload_bucket(), block)
        except (MismatchError, StorageError, DatabaseError) as error:
            raise CommandError(f"{block} was not changed: {error}") from error
        if not was_there:
            raise CommandError(f"There is no block {block}{' that was set aside' if is_put_back else ''}.")
        if is_put_back:
            self.stdout.write(f"Queries read {block} again.")
        else:
            self.stdout.write(
                f"Queries now skip {block}. Its files stay in the bucket. To undo this, run `catalogue "
                f"put-back {block}`."
            )

    def _list(self, tenant: str | None) -> None:
        rows = BlockRecord.objects.filter(tenant=tenant) if tenant else BlockRecord.objects.all()
        for row in rows.iterator():
            self.stdout.write(
                f"{row.ulid}  {row.tenant}  {row.owner}  "
                f"{row.profiles} profiles  {row.series} series  {row.size_bytes} B"
                f"{'' if row.state == BlockState.KEPT else f'  {row.state}'}"
            )
        metrics = MetricBlockRecord.objects.filter(tenant=tenant) if tenant else MetricBlockRecord.objects.all()
        for metric_block in metrics.iterator():
            state = "" if metric_block.state == BlockState.KEPT else f"  {metric_block.state}"
            self.stdout.write(
                f"{metric_block.ulid}  {metric_block.tenant}  metrics  {metric_block.size_bytes} B{state}"
            )
        self.stdout.write(f"{rows.count() + metrics.count()} blocks")

    def _rebuild(self) -> None:
        """Rebuild the catalogue, and print the blocks that were skipped or removed."""
        try:
            installation.require_own_bucket(blocks_bucket())
            done = installation.rebuild_from_bucket(
                blocks_bucket(), lambda keys: tqdm(keys, unit="block", disable=None)
            )
        except MismatchError as error:
            raise CommandError(f"The catalogue was not changed. {error}") from error
        except StorageError as error:
            raise CommandError(f"Cannot read the bucket; no block was removed from the catalogue: {error}") from error
        except DatabaseError as error:
            raise CommandError(f"Cannot write the catalogue; run the command again: {error}") from error
        for note in done.left_out:
            self.stderr.write(f"left out {note}")
        for ulid in done.removed:
            self.stderr.write(f"removed {ulid}: the bucket has no complete block with this name")
        self.stdout.write(
            f"{BlockRecord.objects.count()} blocks in the catalogue, {len(done.left_out)} left out, "
            f"{len(done.removed)} removed"
        )
