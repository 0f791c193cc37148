"""Escapes names and values for chat messages, so that they cannot trigger mentions or become links.

The values come from clients that send profiles, and are untrusted. Chat services differ in their markup, but all of
them show code spans literally. Anything other than plain words is therefore formatted as code. Some services detect
certain patterns even in code, so an invisible character is inserted into these patterns. Escaping the whole message
instead would break the links that a rule's author wrote.
"""

from __future__ import annotations

import html
import re
from collections.abc import Callable
from typing import Final

#: Escapes a string so that a chat service displays it literally.
Escape = Callable[[str], str]

#: Slack always displays ``&lt;`` as <, and treats a bare < as the start of a command or link. Other services show both
#: literally inside code.
_SLACK: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})

#: Words, numbers and times, which cannot form markup, a URL, a mention or an emoji.
_PLAIN: Final = re.compile(r"""(?:\w|[ %+,;=()/'"-]|\.(?=[\d\s]|$)|:(?=\s|$)|(?<=\d):(?=\d))*""")
_EMPHASIS: Final = re.compile(r"\b_|_\b")

_WORD_JOINER: Final = "\u2060"
#: Prefixes that are active even inside code: URLs, broadcast mentions and Slack commands.
_ACTING: Final = re.compile(r":(?=//)|@(?=(?:all|channel|everyone|here)\b)|<(?=[!@#])", re.IGNORECASE)


def escape_for(host: str) -> Escape:
    """Return the escape function for the chat service at ``host``."""
    return _for_slack if host in _SLACK else _for_others


def _for_slack(text: str) -> str:
    return _escaped(text, lambda one: html.escape(one, quote=False))


def _for_others(text: str) -> str:
    return _escaped(text, lambda one: one)


def _escaped(text: str, escape: Escape) -> str:
    line = " ".join("".join(one if one.isprintable() else " " for one in text).split())
    if _PLAIN.fullmatch(line) and not _EMPHASIS.search(line):
        return line
    inert = _ACTING.sub(lambda found: found[0] + _WORD_JOINER, line.replace("`", "'"))
    return f"`{escape(inert)}`"
