"""Notices about query results, shared by the web pages and the CLI."""

from typing import Final

APPROXIMATE_NOTICE: Final = (
    "The result is approximate: hourly sums of expired profiles may count some twice, or lack deleted hours."
)
