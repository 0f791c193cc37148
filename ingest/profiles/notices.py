"""Notices about results that the pages and the command both show."""

from typing import Final

APPROXIMATE_NOTICE: Final = (
    "The result is approximate: hourly sums of expired profiles may count some twice, or lack deleted hours."
)
