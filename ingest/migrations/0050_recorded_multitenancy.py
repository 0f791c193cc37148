from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0049_user_sequence"),
    ]

    operations = [
        migrations.AddField(
            model_name="accessrecord",
            name="is_multitenant",
            field=models.BooleanField(db_default=False, default=False),
        ),
    ]
