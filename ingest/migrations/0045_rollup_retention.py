from datetime import timedelta

from django.conf import settings
from django.db import migrations, models
from django.utils import timezone

COLUMN = "compactor_rollup_retention_period"
#: Until this migration, roll-ups were retained for this long unless the variable was set.
PERIOD, VARIABLE = timedelta(days=365), "PHLARE_ROLLUP_RETENTION_SECONDS"
DEFAULT_PERIODS = {"PHLARE_LIMIT_COMPACTOR_BLOCKS_RETENTION_PERIOD", "PHLARE_LIMIT_COMPACTOR_RETENTION_RULES"}


def keep_rollup_periods(apps, schema_editor):
    """Give each tenant whose profiles expire its present period for roll-ups, as a setting of its own."""

    def rows(model):
        return apps.get_model("ingest", model).objects.using(schema_editor.connection.alias)

    # Workers apply retention, and may have other variables than this process.
    of_workers = set(rows("InstallationRecord").values_list("worker_variables", flat=True).first() or ())
    of_process = {setting.name for setting in settings.PHLARE_ENVIRONMENT.in_force() if setting.is_set}
    if VARIABLE in (of_workers or of_process):
        return
    rollups, blocks = rows("RollupRecord").order_by(), rows("BlockRecord").order_by()
    names = set(rollups.exclude(ulid__in=blocks.filter(state="kept").values("ulid")).filter(state="kept").values_list("tenant", flat=True))
    has_period = models.Q(compactor_blocks_retention_period__gt=timedelta(0)) | models.Q(compactor_retention_rules__gt="")
    names.update(rows("Tenant").filter(has_period).values_list("name", flat=True))
    if DEFAULT_PERIODS & (of_workers | of_process):
        names.update(blocks.exclude(state="gone").values_list("tenant", flat=True).distinct())
    now = timezone.now()
    for name in sorted(names):
        rows("Tenant").update_or_create(name=name, defaults={COLUMN: PERIOD})
        rows("TenantChange").create(
            tenant=name,
            setting=COLUMN,
            value=PERIOD.days * 86_400 * 10**9,
            changed_at=now,
            effective_at=now,
            changed_by="upgrade",
        )


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0044_receiver_states"),
    ]

    operations = [
        migrations.AddField(
            model_name="tenant",
            name="compactor_rollup_retention_period",
            field=models.DurationField(blank=True, null=True),
        ),
        migrations.RunPython(keep_rollup_periods, migrations.RunPython.noop),
    ]
