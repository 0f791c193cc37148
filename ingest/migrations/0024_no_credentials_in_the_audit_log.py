from typing import Any

from django.conf import settings
from django.db import migrations

from phlareweb.common.text.token_text import without_tokens


def forget_credentials(apps: Any, _schema_editor: Any) -> None:
    """Leave only known users and names of tokens in lines of refused access, which had whatever was sent as a name."""
    known = set(apps.get_model(settings.AUTH_USER_MODEL).objects.values_list("username", flat=True))
    for line in apps.get_model("ingest", "AuditEntry").objects.filter(action__in=["login-failed", "denied"]):
        if line.action == "login-failed" and line.actor not in known:
            line.actor = "unknown"
        line.tenant, line.detail = without_tokens(line.tenant), without_tokens(line.detail)
        line.save()


class Migration(migrations.Migration):
    dependencies = [
        migrations.swappable_dependency(settings.AUTH_USER_MODEL),
        ("ingest", "0023_metrics_compaction"),
    ]

    operations = [migrations.RunPython(forget_credentials, migrations.RunPython.noop)]
