"""The changes of a comparison as JSON objects, for the API and for notifications."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any, Final

from ingest.releases.analysis.comparison import ChangeKind, FunctionChange
from ingest.releases.analysis.per_call import HandlerChange

_CHANGES: Final = {1: ChangeKind.GREW, 0: None, -1: ChangeKind.SHRANK}


def function_document(one: FunctionChange) -> dict[str, Any]:
    """Return a function's change as a JSON object."""
    return {name: value for name, value in asdict(one).items() if name != "is_inside"} | {"points": one.points}


def handler_document(one: HandlerChange) -> dict[str, Any]:
    """Return a handler's change as a JSON object."""
    return {
        **one.handler._asdict(),
        "left": asdict(one.left),
        "right": asdict(one.right),
        "cpu_change": _CHANGES[one.cpu_sign],
        "query_change": _CHANGES[one.query_sign],
        "query_source": one.query_source,
        "points": one.points,
    }
