"""Notices about query results, shared by the web pages and the CLI."""

from typing import Final

APPROXIMATE_NOTICE: Final = (
    "The result is approximate, because the profiles have expired and only their hourly roll-ups remain. "
    "The roll-ups may count some profiles twice, and omit hours in which profiles were deleted."
)
LOWER_BOUND_NOTICE: Final = (
    "There are too many functions to read all, so these values are lower bounds. Open a function for its exact cost."
)
MERGED_SENDERS_NOTICE: Final = (
    "The amount in use may be too low, because several processes seem to send profiles with the same labels. "
    "Add a label that tells them apart, such as pod or instance."
)
