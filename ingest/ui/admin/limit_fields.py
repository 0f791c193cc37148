"""A form field for a tenant limit, such as ``64MiB``, ``90s`` or ``30``. An empty value means the default."""

from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from unfold.widgets import UnfoldAdminSelectWidget, UnfoldAdminTextareaWidget, UnfoldAdminTextInputWidget

from ingest.models import column_value, limit_value
from ingest.profiles.tenant_limits.limit_table import InvalidLimit, LimitInfo, LimitKind, format_limit, parse_limit


class LimitField(forms.CharField):
    """Converts between the entered text and the limit's database value."""

    def __init__(self, info: LimitInfo, default: int | str) -> None:
        shown = f"Default: {format_limit(info, default)}." if default != "" else ""
        super().__init__(
            required=False,
            label=info.title,
            help_text=f"{info.meaning} {shown}".strip(),
            empty_value=None,
            widget=_widget(info),
        )
        self._info = info

    def prepare_value(self, value: Any) -> Any:
        """Format a database value for display. User input is returned unchanged."""
        if value is None or (isinstance(value, str) and self._info.kind is not LimitKind.TEXT):
            return value
        number = limit_value(value)
        return None if number is None else format_limit(self._info, number)

    def to_python(self, value: Any) -> Any:
        """Parse the input into a database value. None means the default."""
        text = super().to_python(value)
        if text is None:
            return None
        parsed = parse_limit(self._info, text)
        if isinstance(parsed, InvalidLimit):
            raise ValidationError(parsed.message)
        return column_value(self._info, parsed)

    def has_changed(self, initial: Any, data: Any) -> bool:
        """Return whether the parsed input differs from the stored value."""
        try:
            return bool(self.to_python(data) != initial)
        except ValidationError:
            return True


def _widget(info: LimitInfo) -> forms.Widget:
    if info.choices:
        return UnfoldAdminSelectWidget(choices=[("", "Default"), *((choice, choice) for choice in info.choices)])
    if info.kind is LimitKind.TEXT:
        return UnfoldAdminTextareaWidget(attrs={"rows": 6, "spellcheck": "false"})
    return UnfoldAdminTextInputWidget()
