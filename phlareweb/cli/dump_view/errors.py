"""The error of ``phlare dump``."""

from __future__ import annotations


class DumpError(Exception):
    """There is nothing to show. The message says why, and what to do."""
