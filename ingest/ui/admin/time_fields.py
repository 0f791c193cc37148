"""Times in the admin, in the user's time zone. The form fields accept the same formats as queries."""

import time
from datetime import UTC, datetime
from typing import Any

from django import forms
from django.core.exceptions import ValidationError
from django.utils.timezone import get_current_timezone
from unfold.widgets import UnfoldAdminTextInputWidget

from phlareweb.common.text.units import format_timestamp, no_time, parse_time_ns, shown_ns


def local_time(timestamp: datetime) -> str:
    """Format a datetime in the user's time zone."""
    return format_timestamp(timestamp, get_current_timezone())


def local_time_ns(time_ns: int) -> str:
    """Format Unix nanoseconds in the user's time zone."""
    return shown_ns(time_ns, get_current_timezone())


class TimestampField(forms.CharField):
    """A time in Unix nanoseconds."""

    widget = UnfoldAdminTextInputWidget

    def to_python(self, value: Any) -> Any:
        """Parse the time. Raises ``ValidationError`` if it is invalid."""
        text = super().to_python(value)
        return _parse_ns(text) if text else None


class SplitTimestampField(forms.SplitDateTimeField):
    """A timestamp with separate date and time inputs. The date input also accepts other formats, such as ``now-1d``."""

    def clean(self, value: Any) -> datetime | None:
        """Parse both inputs as one time. Raises ``ValidationError`` if it is invalid or the date is ambiguous."""
        text = " ".join(filter(None, (str(part or "").strip() for part in value or ())))
        if not text:
            return super().clean(value)
        return datetime.fromtimestamp(_parse_ns(text) / 1e9, UTC)


def _parse_ns(text: str) -> int:
    zone = get_current_timezone()
    timestamp_ns = parse_time_ns(text, time.time_ns(), zone)
    if timestamp_ns is None:
        raise ValidationError(no_time(text, zone))
    return timestamp_ns
