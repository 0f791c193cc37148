"""Metrics and health endpoints of the processes that have no web server."""
