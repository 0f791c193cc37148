"""Words the status of a service's checks. The lines contain names from profiles, which the caller must escape."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from phlareweb.common.text.units import shown_ns


def check_lines(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield the lines of a response of ``/api/v1/checks``."""
    if not document["has_profiles"]:
        yield f"The checks have seen no recent profiles of {document['service']}. Check its name, and the Inbox page."
    if document["lacks_receiver"]:
        yield "No working receiver gets incidents. Add or repair one on the Alerts page."
    if document["unreported"]:
        yield "Seen in the last 24 hours, but not reported:"
    else:
        yield "No change was seen and left unreported in the last 24 hours."
    for change in document["unreported"]:
        yield f"  {_time(change['since_ms'])} to {_time(change['last_ms'])}: {change['text']}"
        for rule in change["rules"]:
            yield f"    {rule['reason']}"
    yield "Checks:"
    for check in document["checks"]:
        remark = "" if check["can_notify"] else "; causes no incident"
        yield f"  {check['name']} ({check['finds']}{remark}): {_state(check)}"


def _state(check: Mapping[str, Any]) -> str:
    if not check["has_data"]:
        return "no recent data of this kind"
    last_run = f"ran at {_time(check['succeeded_ms'])}" if check["succeeded_ms"] else "has no result yet"
    return f"{last_run}, and now fails: {check['problem']}" if check["problem"] else last_run


def _time(time_ms: int) -> str:
    return f"{shown_ns(time_ms * 1_000_000)} UTC"
