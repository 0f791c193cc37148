"""Reads figures and table rows from the HTML of the server-rendered pages."""

from __future__ import annotations

import re
from html import escape, unescape

_BLOCK_TAG = (
    r"</?(?:d[dlt]|details|div|figure|figcaption|form|h[1-4]|li|nav|[ou]l|p|section|summary|table|t[dhr])\b[^>]*>"
)


def html_of(content: bytes) -> str:
    """Decode a page, and undo the line breaks and indentation that formatting added to its templates.

    Otherwise a test that looks for a phrase or a tag would depend on where a line ends, and a test for its absence
    could pass by accident. The text in ``<pre>`` is unchanged.
    """
    parts = re.split(r"(?s)(<pre\b.*?</pre>)", content.decode())
    return "".join(part if part.startswith("<pre") else _on_one_line(part) for part in parts)


def _on_one_line(html: str) -> str:
    html = re.sub(r"\s+", " ", html, flags=re.ASCII).replace(" >", ">").replace(" </", "</")
    html = re.sub(r"(<\w[^>]*>) ", r"\1", html)
    return re.sub(rf" ?({_BLOCK_TAG}) ?", r"\1", html)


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
