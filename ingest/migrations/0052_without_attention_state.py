"""Drops the column that migration 0047 removed only from the model."""

from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [("ingest", "0051_adhoc_uploader")]

    operations = [
        migrations.SeparateDatabaseAndState(
            state_operations=[migrations.AddField("attentionrecord", "state", models.BinaryField(db_default=b""))]
        ),
        migrations.RemoveField("attentionrecord", "state"),
    ]
