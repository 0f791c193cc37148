"""Pyroscope's Connect services for pushes, queries, debug information and settings.

Agents, Grafana and profilecli call these services.
"""
