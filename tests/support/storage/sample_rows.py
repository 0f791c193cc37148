"""Generates rows for every table. The functions run in a process with an installation's settings."""

from __future__ import annotations

import random
import uuid
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

from django.apps import apps
from django.db import connection, models

from ingest.adapters.catalogue.database_copy import DatabaseCopy

#: Pieces of text that a dump must escape, or that resemble its syntax.
_PIECES = ("\t", "\n", "\r", "\\", "\\N", "\\.", "\\x00", "'", '"', "%s", "é", "😀", "\u2028", "\x0b", "\x01", " ", "a")


def fill_all_tables() -> None:
    """Add three rows with awkward values to each table that is empty. Referenced tables get their rows first."""
    rng = random.Random(0)
    for model in sorted(apps.get_models(include_auto_created=True), key=_depth):
        if model._meta.db_table != "ingest_storageformatrecord" and not model.objects.exists():
            for number in range(3):
                fields = model._meta.local_concrete_fields
                model.objects.create(**{field.attname: sample_value(field, number, rng) for field in fields})


def sample_value(field: Any, number: int, rng: random.Random) -> Any:
    """Return a value for a column of the row ``number``, which differs from those of the other rows."""
    if field.is_relation:
        return field.related_model.objects.order_by("pk")[number].pk
    if field.null and number == 0:
        return None
    text = f"{number}{''.join(rng.choices(_PIECES, k=6))}"[: field.max_length]
    match field:
        case models.BooleanField():
            return rng.random() < 0.5
        case models.BigIntegerField() if not field.primary_key:
            return rng.randrange(2**62)
        case models.IntegerField():
            return 100 * number + rng.randrange(1, 100)
        case models.FloatField():
            return rng.random() * 10 ** rng.randrange(-20, 20)
        case models.DateTimeField():
            return datetime(2020, 1, 1, tzinfo=UTC) + timedelta(microseconds=rng.randrange(10**14))
        case models.DurationField():
            return timedelta(microseconds=rng.randrange(10 ** rng.randrange(1, 15)))
        case models.BinaryField():
            return rng.randbytes(20 * number)
        case models.UUIDField():
            return uuid.UUID(int=rng.getrandbits(128))
        case models.JSONField():
            return [text, number]
    return text


def use_up_ids() -> None:
    """Leave each sequence of a SQLite database ahead of its table, as the deletion of the newest rows does."""
    with connection.cursor() as cursor:
        cursor.execute("UPDATE sqlite_sequence SET seq = seq + length(name)")


def save_snapshot(path: str) -> None:
    DatabaseCopy().copy(Path(path))


def restore_snapshot(path: str) -> None:
    DatabaseCopy().check_copy(Path(path))
    DatabaseCopy().restore(Path(path))


def _depth(model: Any) -> int:
    return max((1 + _depth(field.related_model) for field in model._meta.fields if field.is_relation), default=0)
