"""Fixtures that several tests of the pages use."""

from tests.support.findings.outage import outage

__all__ = ["outage"]
