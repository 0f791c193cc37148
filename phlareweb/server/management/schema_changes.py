"""A migration autodetector that ignores changes to display text."""

from typing import Any

from django.db.migrations.autodetector import MigrationAutodetector
from django.db.migrations.state import ProjectState


class SchemaChanges(MigrationAutodetector):
    """Detects model changes, ignoring help texts, verbose names and choices. These are also left out of migrations."""

    def __init__(self, from_state: ProjectState, to_state: ProjectState, questioner: Any = None) -> None:
        """Strip the display text from both states before comparing them."""
        for state in (from_state, to_state):
            for model in state.models.values():
                for key in ("verbose_name", "verbose_name_plural"):
                    model.options.pop(key, None)
                for field in model.fields.values():
                    field.help_text, field.choices = "", None
                    field._verbose_name = None  # the attribute that migrations serialize
        super().__init__(from_state, to_state, questioner)
