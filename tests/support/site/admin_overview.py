"""Reads the admin's overview page."""

from __future__ import annotations

import re


def words(page: str) -> str:
    """Return the text of a page, without its tags and with single spaces."""
    return " ".join(re.sub(r"<[^>]+>", " ", page.partition('class="admin-overview"')[2]).split())
