"""Builds OTLP metrics requests."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from ingest.api.proto.otlp_metrics_pb2 import ExportMetricsServiceRequest

#: Counters, gauges and a histogram of a service, as sent by the Python SDK 1.46.
RECORDED = Path(__file__).resolve().parents[3] / "recordings" / "opentelemetry-metrics.pb"


def request(*metrics: Mapping[str, Any]) -> bytes:
    """Return a request with these metrics and no resource attributes."""
    message = ExportMetricsServiceRequest(resource_metrics=[{"scope_metrics": [{"metrics": metrics}]}])
    return message.SerializeToString()


def attributes(given: Mapping[str, Any]) -> list[dict[str, Any]]:
    return [{"key": key, "value": _value(value)} for key, value in given.items()]


def _value(value: Any) -> dict[str, Any]:
    match value:
        case bool():
            return {"bool_value": value}
        case int():
            return {"int_value": value}
        case float():
            return {"double_value": value}
        case list():
            return {"array_value": {"values": [_value(one) for one in value]}}
        case dict():
            return {"kvlist_value": {"values": attributes(value)}}
        case _:
            return {"string_value": value}
