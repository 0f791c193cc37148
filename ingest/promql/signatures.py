"""The signatures of PromQL's functions and aggregation operators."""

from collections.abc import Mapping
from typing import Final

from ingest.promql.nodes import Signature, ValueType

_SCALAR, _STRING, _VECTOR, _MATRIX = ValueType.SCALAR, ValueType.STRING, ValueType.VECTOR, ValueType.MATRIX


def _by_name(names_by_signature: Mapping[Signature, str]) -> Mapping[str, Signature]:
    return {name: signature for signature, names in names_by_signature.items() for name in names.split()}


AGGREGATIONS: Final = _by_name(
    {
        Signature((_VECTOR,)): "avg count group max min stddev stdvar sum",
        Signature((_SCALAR, _VECTOR)): "bottomk limit_ratio limitk quantile topk",
        Signature((_STRING, _VECTOR)): "count_values",
    }
)
FUNCTIONS: Final = _by_name(
    {
        Signature((), return_type=_SCALAR): "end pi range start step time",
        Signature((_SCALAR,)): "vector",
        Signature((_SCALAR, _SCALAR), return_type=_SCALAR): "max_of min_of",
        Signature((_SCALAR, _SCALAR, _VECTOR)): "histogram_fraction",
        Signature((_SCALAR, _VECTOR)): "histogram_quantile",
        Signature((_SCALAR, _MATRIX)): "quantile_over_time",
        Signature((_VECTOR,)): """
            abs absent acos acosh asin asinh atan atanh ceil cos cosh deg exp floor histogram_avg histogram_count
            histogram_stddev histogram_stdvar histogram_sum ln log10 log2 rad sgn sin sinh sort sort_desc sqrt
            start_timestamp tan tanh timestamp""",
        Signature((_VECTOR,), return_type=_SCALAR): "scalar",
        Signature((_VECTOR,), variadic=1): "day_of_month day_of_week day_of_year days_in_month hour minute month year",
        Signature((_VECTOR, _SCALAR)): "clamp_max clamp_min",
        Signature((_VECTOR, _SCALAR), variadic=1): "round",
        Signature((_VECTOR, _SCALAR, _SCALAR)): "clamp",
        Signature((_VECTOR, _STRING), variadic=-1): "sort_by_label sort_by_label_desc",
        Signature((_VECTOR, _STRING, _SCALAR, _SCALAR), variadic=9): "histogram_quantiles",
        Signature((_VECTOR, _STRING, _STRING, _STRING), variadic=-1): "label_join",
        Signature((_VECTOR, _STRING, _STRING, _STRING, _STRING)): "label_replace",
        # These two and start_timestamp are not evaluated. They are parsed so that a rule file with one still loads.
        Signature((_MATRIX, _SCALAR), variadic=1): "integral",
        Signature((_VECTOR, _VECTOR), variadic=1): "info",
        Signature((_MATRIX,)): """
            absent_over_time avg_over_time changes count_over_time delta deriv first_over_time idelta increase irate
            last_over_time mad_over_time max_over_time min_over_time present_over_time rate resets stddev_over_time
            stdvar_over_time sum_over_time ts_of_first_over_time ts_of_last_over_time ts_of_max_over_time
            ts_of_min_over_time""",
        Signature((_MATRIX, _SCALAR)): "predict_linear",
        # holt_winters is the name before Prometheus 3.
        Signature((_MATRIX, _SCALAR, _SCALAR)): "double_exponential_smoothing holt_winters",
    }
)
