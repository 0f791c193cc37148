"""Conversion of OpenTelemetry profiles to pprof."""
