"""Wires up the service that computes costs per call."""

from __future__ import annotations

from ingest.releases.call_costs import CallCosts
from ingest.wiring import processes
from ingest.wiring.metrics import get_call_reader


def get_call_costs() -> CallCosts:
    """Return the service that computes costs per call."""
    return CallCosts(processes.get_querier(), get_call_reader(), processes.get_releases())
