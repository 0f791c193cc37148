"""Fills ``flame_page.html``, for exports and for ``phlare run``, which has only the standard library.

The data is JSON in a non-executable script element, with every ``<`` escaped so that no name can close the element. The
script inserts names only as text, and a Content Security Policy blocks all requests.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import cache
from pathlib import Path

_PLACEHOLDER = "@DATA@"


def filled_page(document: Mapping[str, object]) -> str:
    """Return the page that shows ``document``, whose fields the page's script describes."""
    before, after = _template().split(_PLACEHOLDER)
    return before + json.dumps(document, separators=(",", ":")).replace("<", "\\u003c") + after


@cache
def _template() -> str:
    return Path(__file__).with_name("flame_page.html").read_text("utf-8")
