"""Verifies blocks, and reports their damage."""

from collections.abc import Mapping
from contextlib import suppress

import redis
from django.conf import settings

from ingest.adapters.catalogue.orm_derived import OrmDerived
from ingest.adapters.catalogue.orm_verification import OrmVerification, expected_columns
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.catalogue.unreadable_blocks import note_unreadable
from ingest.application import installation
from ingest.maintenance.retention.plan import StateDelays
from ingest.maintenance.verification.derived import DerivedVerifier
from ingest.maintenance.verification.service import Verifier
from ingest.wiring import processes


def get_verifier(is_thorough: bool) -> Verifier:
    """Return a verifier that compares the bucket with the catalogue. With ``is_thorough``, it also reads every block.

    Raises MismatchError if the bucket belongs to another installation. Also raises BucketError and
    django.db.DatabaseError.
    """
    installation.require_own_bucket(blocks_bucket())
    config = settings.INGEST
    waits = StateDelays(
        delay_ns=round(config.retention_delay_seconds * 1e9),
        grace_ns=round(max(config.compaction_grace_seconds, config.longest_query_seconds) * 1e9),
        held_ns=round(config.held_seconds * 1e9),
    )
    return Verifier(OrmVerification(), blocks_bucket(), waits, expected_columns, is_thorough)


def get_derived_verifier(is_thorough: bool) -> DerivedVerifier:
    """Return a verifier of sums and roll-ups."""
    return DerivedVerifier(OrmDerived(), blocks_bucket(), is_thorough)


def report_damage(reasons: Mapping[str, str]) -> None:
    """Report damaged blocks to the health status. Does nothing if the server is stopped.

    ``reasons`` maps each block's folder to a description of the damage.
    """
    notes = [f"{folder.rpartition('/')[2]} {reason}" for folder, reason in reasons.items()]
    if notes:
        with suppress(redis.RedisError):
            note_unreadable(processes.get_redis(), notes)
