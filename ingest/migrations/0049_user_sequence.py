from django.apps.registry import Apps
from django.db import migrations
from django.db.backends.base.schema import BaseDatabaseSchemaEditor
from django.db.models import Max


def skip_ids_of_deleted_owners(apps: Apps, schema_editor: BaseDatabaseSchemaEditor) -> None:
    """Repair a sequence that a move has reset, so that no new user gets the id of a token's deleted owner."""
    last_owner = apps.get_model("ingest", "ApiToken").objects.aggregate(last=Max("owner_id"))["last"]
    if last_owner is None:
        return
    if schema_editor.connection.vendor == "postgresql":
        sequence = "pg_get_serial_sequence('auth_user', 'id')"
        schema_editor.execute(f"SELECT setval({sequence}, greatest(nextval({sequence}) - 1, %s))", [last_owner])
    else:
        schema_editor.execute("UPDATE sqlite_sequence SET seq = max(seq, %s) WHERE name = 'auth_user'", [last_owner])


class Migration(migrations.Migration):
    dependencies = [
        ("auth", "0012_alter_user_first_name_max_length"),
        ("ingest", "0048_receiver_added_time"),
    ]

    operations = [
        migrations.RunPython(skip_ids_of_deleted_owners, migrations.RunPython.noop),
    ]
