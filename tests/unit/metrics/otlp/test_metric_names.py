"""OpenTelemetry metrics get the same names as in Prometheus' own receiver."""

import pytest

from ingest.metrics.otlp.metric_names import label_name, metric_name


@pytest.mark.parametrize(
    ("name", "unit", "kind", "expected"),
    [
        ("requests", "", "counter", "requests_total"),
        ("requests.total", "1", "counter", "requests_total"),
        ("requests", "1/s", "gauge", "requests_per_second"),
        ("cpu.usage", "1", "gauge", "cpu_usage_ratio"),
        ("queue.length", "1", "", "queue_length"),
        ("http.server.duration", "ms", "histogram", "http_server_duration_milliseconds"),
        ("response_time_seconds", "s", "gauge", "response_time_seconds"),
        ("throughput", "By/s", "gauge", "throughput_bytes_per_second"),
        ("custom", "{item}", "gauge", "custom"),
        ("custom", "By/{item}", "gauge", "custom_bytes"),
        ("custom", "unit@with#special/chars", "gauge", "custom_unit_with_special_per_chars"),
        ("2xx__answers", "", "gauge", "_2xx_answers"),
        ("@#$", "", "gauge", ""),
    ],
)
def test_metric_name_is_built_from_otlp_name_unit_and_kind(name: str, unit: str, kind: str, expected: str) -> None:
    assert metric_name(name, unit, kind) == expected


@pytest.mark.parametrize(
    ("key", "expected"),
    [("http.route", "http_route"), ("2nd", "key_2nd"), ("_own", "key_own"), ("__kept__", "__kept__"), ("é", "key_")],
)
def test_an_attribute_is_a_label_with_a_name_that_promql_reads(key: str, expected: str) -> None:
    assert label_name(key) == expected
