"""The fields of response schemas that are derived from the table of measures."""

from collections.abc import Callable

from rest_framework import serializers

from phlareweb.common.calls.measures import MEASURE_TABLE, MeasureInfo, MeasureKind


def mean_fields(is_nullable: Callable[[MeasureInfo], bool]) -> dict[str, serializers.Field]:
    """Return a field for the mean of each measure."""
    return {
        info.json_name: serializers.FloatField(
            allow_null=is_nullable(info),
            help_text=f"{_title(info)}; {'null' if is_nullable(info) else '0'} if the profiler does not send it.",
        )
        for info in MEASURE_TABLE.values()
    }


def change_fields() -> dict[str, serializers.Field]:
    """Return a field for the change of each measure."""
    return {
        info.change_json_name: serializers.CharField(
            allow_null=True, help_text=f"{_title(info)}: `grew` or `shrank`. Null if there is no significant change."
        )
        for info in MEASURE_TABLE.values()
    }


def _title(info: MeasureInfo) -> str:
    return f"{info.title}, as a fraction of the calls" if info.kind is MeasureKind.OUTCOME else info.title
