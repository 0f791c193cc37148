from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0033_health_check_routes"),
    ]

    operations = [
        migrations.AddField(
            model_name="storageformatrecord",
            name="oldest_version",
            field=models.CharField(db_default="0.9.0", max_length=32),
        ),
    ]
