"""Migrations cover only the schema, not the texts of forms."""

from django.apps import apps
from django.core.management import get_commands
from django.db import models
from django.db.migrations import AddField, AlterField
from django.db.migrations.graph import MigrationGraph
from django.db.migrations.operations.base import Operation
from django.db.migrations.state import ProjectState

from phlareweb.server.management.schema_changes import SchemaChanges


def operations(**fields: models.Field) -> list[Operation]:
    """Return the migration operations needed after these fields of the tenant model were changed or added."""
    before, after = ProjectState.from_apps(apps), ProjectState.from_apps(apps)
    after.models["ingest", "tenant"].fields.update(fields)
    changes = SchemaChanges(before, after)._detect_changes(graph=MigrationGraph())
    return [operation for migration in changes.get("ingest", []) for operation in migration.operations]


def test_changed_help_text_verbose_name_and_choices_need_no_migration() -> None:
    name = apps.get_model("ingest", "Tenant")._meta.get_field("name").clone()
    name.help_text, name._verbose_name, name.choices = "Another.", "customer", [("a", "Ada")]
    assert operations(name=name) == []
    name.max_length = 7
    (altered,) = operations(name=name)
    assert isinstance(altered, AlterField)


def test_the_migration_of_a_new_field_omits_help_text_and_verbose_name() -> None:
    (added,) = operations(plan=models.CharField("plan", max_length=9, default="", help_text="What was agreed."))
    assert isinstance(added, AddField)
    assert added.field.deconstruct()[3] == {"default": "", "max_length": 9}


def test_makemigrations_and_migrate_are_overridden_by_the_project() -> None:
    assert {get_commands()[name] for name in ("makemigrations", "migrate")} == {"phlareweb.server"}
