"""Decides which rows of the inbox show the labels of deleted or expired profiles."""

from ingest.inbox.buffer import MAX_VALUE_CHARS
from ingest.inbox.types import Row
from ingest.storage.parts.deletions import Deletion
from phlareweb.common.time_units import NS_PER_MS


def may_quote(row: Row, deletion: Deletion, created_ms: int) -> bool:
    """Return whether a row may describe profiles that were deleted at ``created_ms``.

    A row lacks some labels and truncates others, so these are assumed to match. A row that began after the deletion is
    about later pushes.
    """
    document = row.document
    whole = tuple((name, value) for name, value in document["labels"].items() if len(value) < MAX_VALUE_CHARS)
    skew_ms = document.get("skew_ms", 0)
    first_ms, last_ms = row.first_ms - max(skew_ms, 0), document["at_ms"] - min(skew_ms, 0)
    return row.first_ms <= created_ms and deletion.may_affect(whole, first_ms * NS_PER_MS, last_ms * NS_PER_MS)


def is_expired(row: Row, period_ns: int, now_ms: int) -> bool:
    """Return whether the last push of a row is older than a retention period, which is 0 if unlimited."""
    return 0 < period_ns < (now_ms - int(row.document["at_ms"])) * NS_PER_MS
