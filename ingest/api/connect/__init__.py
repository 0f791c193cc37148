"""Pyroscope's Connect services, which agents, Grafana and profilecli call: push, query, debug information and
settings.
"""
