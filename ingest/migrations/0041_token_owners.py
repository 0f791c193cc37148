from django.conf import settings
from django.db import migrations, models

#: No user has this id.
REMOVED_USER = 0


def find_owners(apps, schema_editor):
    """Derive each token's owner from the name of its creator: a user, another token or the operator."""
    database = schema_editor.connection.alias
    users = {user.username: user for user in apps.get_model(settings.AUTH_USER_MODEL).objects.using(database)}
    owners_of_tokens = {}
    for token in list(apps.get_model("ingest", "ApiToken").objects.using(database).order_by("id")):
        user = users.get(token.created_by)
        if user is not None and user.date_joined <= token.created_at:  # otherwise the name was given out again
            token.owner_id = user.pk
        elif token.created_by == "admin token" or token.created_by.endswith(" with manage.py"):
            token.owner_id = None
        else:
            token.owner_id = owners_of_tokens.get(token.created_by, REMOVED_USER)
        owners_of_tokens[f"token {token.prefix}"] = token.owner_id
        token.save(update_fields=["owner_id"])


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0040_disks_and_planning"),
    ]

    operations = [
        migrations.AddField(
            model_name="apitoken",
            name="owner_id",
            field=models.BigIntegerField(editable=False, null=True),
        ),
        migrations.RunPython(find_owners, migrations.RunPython.noop),
    ]
