"""Notices about query results, shared by the web pages and the CLI."""

from typing import Final

APPROXIMATE_NOTICE: Final = (
    "The result is approximate, because the profiles have expired and only their hourly roll-ups remain. "
    "The roll-ups may count some profiles twice, and omit hours in which profiles were deleted."
)
LOWER_BOUND_NOTICE: Final = (
    "There are too many functions to read all, so these values are lower bounds. Open a function for its exact cost."
)
