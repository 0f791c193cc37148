"""Reads figures and table rows from the HTML of the server-rendered pages."""

from __future__ import annotations

import re
from html import escape, unescape


def text_of(html: str) -> str:
    """Return the visible text, with single spaces."""
    return " ".join(unescape(re.sub(r"<[^>]*>", " ", html)).split())


def figures(page: str, row: str = "") -> dict[str, str]:
    """Return the key figures of a page, or the figures of the table row whose filter text is ``row``."""
    start, end = (f'<tr data-text="{escape(row)}"', "</tr>") if row else ('<dl class="key-figures', "</dl>")
    part = page[page.index(start) :].partition(end)[0]
    return {name: text_of(value) for name, value in re.findall(r'(?s)data-figure="(\w+)"[^>]*>(.*?)</(?:td|dd)>', part)}


def line_rows(page: str) -> list[str]:
    """Return the text of each row of the table of lines."""
    table = page[page.index('id="breakdown"') :].partition('class="line-total"')[0]
    return [text_of(one) for one in re.findall(r"<summary>(.*?)</summary>", table, re.DOTALL)]


def open_row(page: str) -> str:
    """Return the text of the first open row, with its details."""
    return text_of(re.findall(r"<details[^>]* open>(.*?)</details>", page, re.DOTALL)[0])
