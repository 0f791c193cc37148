"""Notices about query results, shared by the web pages and the CLI."""

from typing import Final

APPROXIMATE_NOTICE: Final = (
    "The result is approximate: it uses hourly totals of expired profiles, which may count some profiles "
    "twice or omit deleted hours."
)
