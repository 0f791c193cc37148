"""Serializers that describe the Prometheus API's responses in the OpenAPI schema."""

from drf_spectacular.utils import PolymorphicProxySerializer
from rest_framework import serializers

from ingest.api.rest.serializers import ErrorResponse


class PrometheusResponse(serializers.Serializer):
    """A response in the format of the Prometheus API."""

    status = serializers.CharField(help_text="`success`.")
    data = serializers.JSONField(allow_null=True)


class PrometheusNamesResponse(PrometheusResponse):
    """Names or values of labels."""

    data = serializers.ListField(child=serializers.CharField())


class ResultResponse(serializers.Serializer):
    """The result of an expression."""

    resultType = serializers.ChoiceField(["matrix", "vector", "scalar", "string"])
    result = serializers.JSONField()


class ExpressionResponse(PrometheusResponse):
    """Result of an expression."""

    data = ResultResponse()


class CardinalityResponse(serializers.Serializer):
    """Series and label value counts in Mimir's format."""

    label_names_count = serializers.IntegerField(required=False)
    label_values_count_total = serializers.IntegerField(required=False)
    series_count_total = serializers.IntegerField(required=False)
    cardinality = serializers.ListField(child=serializers.DictField(), required=False)
    labels = serializers.ListField(child=serializers.DictField(), required=False)
    data = serializers.ListField(child=serializers.DictField(), required=False)


class ErrorLocationResponse(serializers.Serializer):
    """The first error in a query. Offsets count Unicode code points from 0."""

    start = serializers.IntegerField()
    end = serializers.IntegerField(help_text="Exclusive.")
    message = serializers.CharField()


class FailureResponse(serializers.Serializer):
    """An error in the format of the Prometheus API."""

    status = serializers.CharField(help_text="`error`.")
    errorType = serializers.CharField(help_text="Kind of error, such as `bad_data`.")
    etag = serializers.CharField(required=False, help_text="With 412: for `If-Match`, to replace the present groups.")
    error = serializers.CharField()
    location = ErrorLocationResponse(
        required=False, help_text="Present only in responses of `query` and `query_range`."
    )


#: Authentication and permission errors use the same format as on all other routes.
FAILURE = PolymorphicProxySerializer(
    "PrometheusFailure", [FailureResponse, ErrorResponse], resource_type_field_name=None
)
