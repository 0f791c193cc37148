"""Reads what finished calls do not show: running and stuck calls, deaths of processes, memory limits, and runs.

Pages, findings, PromQL, the REST API, ``phlare`` and MCP all use these readers, so that their figures agree.
"""
