"""Removes what was stored only so that 0.15.0 could read it."""

from contextlib import suppress

import msgspec
from django.db import migrations, models

_URL_PREFIX = "https://needs-upgrade.invalid/#"


def remove_url_prefixes(apps, schema_editor):
    receivers = apps.get_model("ingest", "TenantReceiver").objects.using(schema_editor.connection.alias)
    for row_id, url in list(receivers.values_list("id", "url")):
        if url.startswith(_URL_PREFIX):
            receivers.filter(id=row_id).update(url=url.removeprefix(_URL_PREFIX))


def store_exact_kinds(apps, schema_editor):
    """A symptom's ``kind`` may be coarser than its ``exact_kind``."""
    incidents = apps.get_model("ingest", "IncidentRecord").objects.using(schema_editor.connection.alias)
    for row_id in list(incidents.values_list("id", flat=True)):
        row = incidents.filter(id=row_id)
        # Readers skip a damaged row, and a running worker may have deleted or rewritten this one.
        with suppress(msgspec.MsgspecError, LookupError, TypeError, AttributeError):
            stored = bytes(row.values_list("document", flat=True).first())
            document = msgspec.msgpack.decode(stored)
            for symptom in document["symptoms"]:
                symptom["kind"] = symptom.pop("exact_kind", symptom["kind"])
            row.filter(document=stored).update(document=msgspec.msgpack.encode(document))


class Migration(migrations.Migration):
    dependencies = [("ingest", "0046_alertmanager_silences")]

    operations = [
        migrations.AlterField("attentionrecord", "state", models.BinaryField(db_default=b"")),
        # The table keeps the empty column, because 0.16.0 writes it during the upgrade.
        migrations.SeparateDatabaseAndState(state_operations=[migrations.RemoveField("attentionrecord", "state")]),
        migrations.RunPython(remove_url_prefixes, migrations.RunPython.noop),
        migrations.RunPython(store_exact_kinds, migrations.RunPython.noop),
    ]
