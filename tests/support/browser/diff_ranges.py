"""Time ranges for the tests of the Diff page."""

from __future__ import annotations

#: Two empty ranges that are still within the query limits.
EMPTY_RANGES = {"left_from": "now-3d", "left_until": "now-68h", "right_from": "now-68h", "right_until": "now-66h"}
#: Both releases over the last hour.
RELEASES = {
    f"{side}_{edge}": text for side in ("left", "right") for edge, text in (("from", "now-1h"), ("until", "now"))
} | {"left_query": '{version="1.4.0"}', "right_query": '{version="1.5.0"}'}
