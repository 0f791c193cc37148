"""Serializers for the export, top functions and diff endpoints."""

from typing import Any

from rest_framework import serializers

from ingest.api.rest.fields import ChoiceField, CountField
from ingest.api.rest.serializers import (
    FlameGraphQuery,
    FramesQuery,
    ProfileQuery,
    SampleQuery,
    ValuesResponse,
    partial_field,
)
from ingest.profiles.exports.formats import ExportFormat

_SIDES = ("left", "right")
_SIDE_FIELDS = ("query", "from", "until")


class ExportQuery(FlameGraphQuery):
    """Parameters of an export."""

    format = ChoiceField(
        choices=[file_format.value for file_format in ExportFormat],
        help_text="Export format; see docs/reference/exports.md.",
    )


class TopQuery(FramesQuery, SampleQuery):
    """A query for a table of functions."""

    limit = CountField(
        required=False, default=100, min_value=1, max_value=10_000, help_text="Maximum number of functions to return."
    )
    by_file = serializers.BooleanField(
        default=False, help_text="List functions of one name in different files separately, as `name (file)`."
    )


class DiffQuery(serializers.Serializer):
    """Two queries of the same profile type. Each side's parameters are prefixed with `left_` or `right_`."""

    partial = partial_field()

    def get_fields(self) -> dict[str, serializers.Field]:
        fields: dict[str, serializers.Field] = super().get_fields()
        side = FlameGraphQuery().get_fields()
        for prefix in _SIDES:
            for name in _SIDE_FIELDS:
                fields[f"{prefix}_{name}"] = serializers.CharField(required=False, help_text=side[name].help_text)
        fields["profile_type"] = side["profile_type"]
        return fields

    def validate(self, attrs: dict[str, Any]) -> dict[str, Any]:
        attrs = super().validate(attrs)
        for prefix in _SIDES:
            given = {name: attrs[f"{prefix}_{name}"] for name in _SIDE_FIELDS if f"{prefix}_{name}" in attrs}
            if "profile_type" in attrs:
                given["profile_type"] = attrs["profile_type"]
            query = ProfileQuery(data=given, context=self.context)
            if not query.is_valid():
                raise serializers.ValidationError({prefix: query.errors})
            attrs[prefix] = query.validated_data
        if attrs["left"]["profile_type"] != attrs["right"]["profile_type"]:
            raise serializers.ValidationError("The two queries have different profile types.")
        return attrs


class GraphDiffQuery(FramesQuery, DiffQuery):
    """Parameters of a diff flame graph."""

    max_nodes = CountField(
        required=False,
        default=0,
        min_value=0,
        max_value=1 << 31,
        help_text="Maximum number of nodes to return. 0 selects the default limit.",
    )


class TopDiffQuery(FramesQuery, DiffQuery):
    """Parameters of a diff table of functions."""

    limit = CountField(
        required=False, default=100, min_value=1, max_value=10_000, help_text="Maximum number of functions to return."
    )


class TopFunctionResponse(serializers.Serializer):
    """One function."""

    name = serializers.CharField()
    self = serializers.IntegerField(help_text="Value of the function itself, excluding its callees.")
    total = serializers.IntegerField(
        help_text="Value of the function and everything it called. A recursive stack is counted only once."
    )


class TopResponse(ValuesResponse):
    """Functions, the largest self value first."""

    total = serializers.IntegerField(help_text="Total value of the whole profile.")
    count = serializers.IntegerField(help_text="Number of functions with a value, including those not returned.")
    functions = TopFunctionResponse(many=True)


class DiffResponse(ValuesResponse):
    """A diff flame graph, with the values of both sides."""

    names = serializers.ListField(child=serializers.CharField())
    levels = serializers.ListField(
        child=serializers.ListField(child=serializers.IntegerField()),
        help_text=(
            "Rows of the flame graph, with seven numbers per node. The first three describe the left "
            "profile: offset from the end of the previous node, total value and self value. The next three "
            "describe the right profile. The last is an index into `names`."
        ),
    )
    left_total = serializers.IntegerField()
    right_total = serializers.IntegerField()
    max_self = serializers.IntegerField()


class FunctionDiffResponse(serializers.Serializer):
    """The values of one function on both sides."""

    name = serializers.CharField()
    left_self = serializers.IntegerField()
    left_total = serializers.IntegerField()
    right_self = serializers.IntegerField()
    right_total = serializers.IntegerField()


class TopDiffResponse(ValuesResponse):
    """Functions of two selections, sorted by the change in their total share, largest first."""

    left_total = serializers.IntegerField()
    right_total = serializers.IntegerField()
    count = serializers.IntegerField(help_text="Number of functions with a value, including those not returned.")
    functions = FunctionDiffResponse(many=True)
