"""Serializer fields whose validation errors describe the expected input."""

import time
from collections.abc import Callable
from typing import Any

from rest_framework import serializers

from phlareweb.common.text.units import (
    no_count,
    no_duration,
    no_percentage,
    no_time,
    parse_count,
    parse_duration,
    parse_percentage,
    parse_period,
    parse_time_ns,
)


class ChoiceField(serializers.ChoiceField):
    """A choice field whose error message lists the choices."""

    def to_internal_value(self, data: Any) -> Any:
        try:
            return super().to_internal_value(data)
        except serializers.ValidationError:
            choices = ", ".join(str(choice) for choice in self.choices if choice != "")
            raise serializers.ValidationError(f"{str(data)[:40]!r} is not one of the choices: {choices}.") from None


class WordsField(serializers.CharField):
    """A comma-separated list. The values of a repeated parameter are combined."""


class CountField(serializers.IntegerField):
    """A whole number."""

    def to_internal_value(self, data: Any) -> Any:
        count = parse_count(data) if isinstance(data, str) else data
        if count is None:
            raise serializers.ValidationError(no_count(data))
        return super().to_internal_value(count)


class PercentageField(serializers.FloatField):
    """A number of percentage points."""

    def to_internal_value(self, data: Any) -> Any:
        points = parse_percentage(data) if isinstance(data, str) else data
        if points is None:
            raise serializers.ValidationError(no_percentage(data))
        return super().to_internal_value(points)


def request_time_ns(field: serializers.Field) -> int:
    """Return what ``now`` means in all fields of a query, so that equal relative times give equal timestamps."""
    return int(field.context.setdefault("now_ns", time.time_ns()))


class TimeField(serializers.CharField):
    """A timestamp, parsed into Unix milliseconds."""

    def to_internal_value(self, data: Any) -> Any:
        text = super().to_internal_value(data)
        timestamp_ns = parse_time_ns(text, request_time_ns(self))
        if timestamp_ns is None:
            raise serializers.ValidationError(no_time(text))
        return max(1, timestamp_ns // 1_000_000)  # 0 would mean "not set"


class DurationField(serializers.CharField):
    """A duration, parsed into milliseconds."""

    _seconds: Callable[[str], float | None] = staticmethod(parse_duration)

    def to_internal_value(self, data: Any) -> Any:
        text = super().to_internal_value(data)
        seconds = self._seconds(text)
        if seconds is None:
            raise serializers.ValidationError(no_duration(text))
        return round(1000 * seconds)


class PeriodField(DurationField):
    """A duration that is usually hours or days long, so that a small number without a unit is rejected."""

    _seconds = staticmethod(parse_period)
