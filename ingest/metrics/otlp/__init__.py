"""Conversion of OpenTelemetry metrics to Prometheus series."""
