from django.apps.registry import Apps
from django.conf import settings
from django.db import migrations, models
from django.db.backends.base.schema import BaseDatabaseSchemaEditor


def record_existing_installation(apps: Apps, _schema_editor: BaseDatabaseSchemaEditor) -> None:
    """Mark a database that a server has used, so that it is not taken for a new installation."""
    used = ("InstallationRecord", "BlockRecord", "MetricBlockRecord")
    if any(apps.get_model("ingest", name).objects.exists() for name in used):
        apps.get_model("ingest", "AccessRecord").objects.create(id=1, is_enabled=bool(settings.ACCESS_ENABLED))


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0042_findings_by_check"),
    ]

    operations = [
        migrations.CreateModel(
            name="AccessRecord",
            fields=[
                ("id", models.BigAutoField(auto_created=True, primary_key=True, serialize=False, verbose_name="ID")),
                ("is_enabled", models.BooleanField()),
            ],
        ),
        migrations.RunPython(record_existing_installation, migrations.RunPython.noop),
    ]
