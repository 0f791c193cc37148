"""Names and values in messages to chats, as text that neither notifies anybody nor becomes a link.

They come from whoever sends profiles. Chats differ in what they make of a text, but all show code as it is. So whatever
is more than plain words is told as code, and what some chats look for even there is taken apart by a character that
nobody sees.
"""

from __future__ import annotations

import html
import re
from collections.abc import Callable
from typing import Final

#: Makes a text one that a chat shows as it is.
Escape = Callable[[str], str]

#: Slack shows ``&lt;`` as <, wherever it stands, and takes a plain < for the beginning of a command or a link. In code
#: others show either as it is written.
_SLACK: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})

#: Words, numbers and times: no markup, address, name of a person or picture can be made of them.
_PLAIN: Final = re.compile(r"""(?:\w|[ %+,;=()/'"-]|\.(?=[\d\s]|$)|:(?=\s|$)|(?<=\d):(?=\d))*""")
_EMPHASIS: Final = re.compile(r"\b_|_\b")

_WORD_JOINER: Final = "\u2060"
#: Behind each of these begins what is acted on in code as well: addresses, names of everybody, commands of Slack.
_ACTING: Final = re.compile(r":(?=//)|@(?=(?:all|channel|everyone|here)\b)|<(?=[!@#])", re.IGNORECASE)


def escape_for(host: str) -> Escape:
    """Return the function that makes a name or a value plain text for the chat at a host."""
    return _for_slack if host in _SLACK else _for_others


def _for_slack(text: str) -> str:
    return _told(text, lambda one: html.escape(one, quote=False))


def _for_others(text: str) -> str:
    return _told(text, lambda one: one)


def _told(text: str, escape: Escape) -> str:
    line = " ".join("".join(one if one.isprintable() else " " for one in text).split())
    if _PLAIN.fullmatch(line) and not _EMPHASIS.search(line):
        return line
    inert = _ACTING.sub(lambda found: found[0] + _WORD_JOINER, line.replace("`", "'"))
    return f"`{escape(inert)}`"
