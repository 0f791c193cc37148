from django.db import migrations, models


class Migration(migrations.Migration):
    dependencies = [
        ("ingest", "0050_recorded_multitenancy"),
    ]

    operations = [
        migrations.AddField(
            model_name="adhocprofile",
            name="uploader",
            field=models.CharField(db_default="", default="", max_length=150),
        ),
    ]
