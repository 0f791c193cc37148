"""Fits chat messages to a service's limit, and escapes values so that they cannot trigger mentions or become links.

The values come from clients that send profiles, and are untrusted. Chat services differ in their markup, but all of
them show code spans literally. Anything other than plain words is therefore formatted as code. Some services detect
certain patterns even in code, so an invisible character is inserted into these patterns. Escaping the whole message
instead would break the links that a rule's author wrote.
"""

import html
import re
from collections.abc import Callable, Sequence
from typing import Final

#: Escapes a string so that a chat service displays it literally.
Escape = Callable[[str], str]

#: Slack always displays ``&lt;`` as <, and treats a bare < as the start of a command or link. Other services show both
#: literally inside code.
_SLACK: Final = frozenset({"hooks.slack.com", "hooks.slack-gov.com"})

#: Slack splits a longer message into several.
_MAX_SLACK_CHARACTERS: Final = 4000
#: Discord's limit, the lowest of all chat services. It applies to unknown hosts too, which may be proxies.
_MAX_CHARACTERS: Final = 2000

#: Words, numbers and times, which cannot form markup, a URL, a mention or an emoji.
_PLAIN: Final = re.compile(r"""(?:\w|[ %+,;=()/'"-]|\.(?=[\d\s]|$)|:(?=\s|$)|(?<=\d):(?=\d))*""")
_EMPHASIS: Final = re.compile(r"\b_|_\b")

_WORD_JOINER: Final = "\u2060"
#: Prefixes that are active even inside code: URLs, broadcast mentions and Slack commands.
_ACTING: Final = re.compile(r":(?=//)|@(?=(?:all|channel|everyone|here)\b)|<(?=[!@#])", re.IGNORECASE)


def is_chat_host(host: str) -> bool:
    """Return whether ``host`` belongs to a hosted chat service."""
    return host in (*_SLACK, "discord.com", "discordapp.com")


def escape_for(host: str) -> Escape:
    """Return the escape function for the chat service at ``host``."""
    return _for_slack if host in _SLACK else _for_others


def max_characters_for(host: str) -> int:
    """Return the length of the longest message that the chat service at ``host`` accepts."""
    return _MAX_SLACK_CHARACTERS if host in _SLACK else _MAX_CHARACTERS


def fit_lines(lines: Sequence[str], max_characters: int, footer: Callable[[int], str]) -> str:
    """Join ``lines``. If they exceed ``max_characters``, join the first ones and ``footer(number of omitted lines)``.

    The first line is never omitted, but may be shortened.
    """
    if len(text := "\n".join(lines)) <= max_characters:
        return text
    budget = max_characters - len(footer(len(lines))) - 1
    shown = [_shortened(lines[0], budget)]
    budget -= len(shown[0])
    for line in lines[1:]:
        budget -= len(line) + 1
        if budget < 0:
            break
        shown.append(line)
    return "\n".join([*shown, footer(len(lines) - len(shown))])


def _shortened(line: str, max_characters: int) -> str:
    if len(line) <= max_characters:
        return line
    start = line[: max_characters - 1]
    # The content of an unclosed code span would be read as markup.
    return (start.rpartition("`")[0] if start.count("`") % 2 else start) + "…"


def _for_slack(text: str) -> str:
    return _escaped(text, lambda part: html.escape(part, quote=False))


def _for_others(text: str) -> str:
    return _escaped(text, lambda part: part)


def _escaped(text: str, escape: Escape) -> str:
    line = " ".join("".join(character if character.isprintable() else " " for character in text).split())
    if _PLAIN.fullmatch(line) and not _EMPHASIS.search(line):
        return line
    inert = _ACTING.sub(lambda found: found[0] + _WORD_JOINER, line.replace("`", "'"))
    return f"`{escape(inert)}`"
