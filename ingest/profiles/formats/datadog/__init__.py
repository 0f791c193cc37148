"""Conversion of uploads from Datadog's profilers."""
