from django.db import migrations, models


class Migration(migrations.Migration):

    dependencies = [
        ('ingest', '0027_weekly_reports'),
    ]

    operations = [
        migrations.AddField(
            model_name='rolluprecord',
            name='gauge_version',
            field=models.SmallIntegerField(db_default=0, default=0, help_text='Version of the weights of its gauges; NULL if it has none.', null=True),
        ),
    ]
