"""Form fields for times: what queries take as a time, they take too."""

from __future__ import annotations

import time
from datetime import UTC, datetime
from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from unfold.widgets import UnfoldAdminTextInputWidget

from ingest.text.units import no_time, parse_time_ns


class TimestampField(forms.CharField):
    """A time in Unix nanoseconds."""

    widget = UnfoldAdminTextInputWidget

    def to_python(self, value: Any) -> Any:
        """Return the time; refuses what is none."""
        text = super().to_python(value)
        return _moment_ns(text) if text else None


class SplitTimestampField(forms.SplitDateTimeField):
    """A time whose date and time of day have an input each. What belongs to neither may stand in the first."""

    def clean(self, value: Any) -> datetime | None:
        """Return the time; refuses what is none, and days that can be two."""
        text = " ".join(filter(None, (str(part or "").strip() for part in value or ())))
        if not text:
            return super().clean(value)
        return datetime.fromtimestamp(_moment_ns(text) / 1e9, UTC)


def _moment_ns(text: str) -> int:
    timestamp_ns = parse_time_ns(text, time.time_ns())
    if timestamp_ns is None:
        raise ValidationError(no_time(text))
    return timestamp_ns
