"""Helpers that clean up pasted API tokens and redact tokens from output.

The settings, the ``phlare`` command and logging all use this module, so it imports only the standard library.
"""

from __future__ import annotations

import re
from typing import Final

#: Matches an API token anywhere in a string. The first group is the token's name, which is safe to display.
TOKEN: Final = re.compile(r"(phl_[a-z2-7]{8})_[A-Za-z0-9_-]{40,}", re.ASCII)

#: Characters that editors, shells and env files leave around a token, and that are never part of one: white space,
#: quotes and the byte-order mark (which becomes three characters in an HTTP header).
_AROUND: Final = (
    " \t\r\n\v\f\0\u00a0\u200b\ufeff" + "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb" + "\u00ef\u00bf"
)


def clean_token(text: str) -> str:
    """Strip white space, quotes and byte-order marks from around a token."""
    return text.strip(_AROUND)


def header_problem(text: str, what: str) -> str:
    """Return an error message if ``text`` cannot be sent in an HTTP header, or an empty string if it can.

    ``what`` is the name of the value in the message. The message never includes ``text``, which may be a secret.
    """
    for position, char in enumerate(text, 1):
        if not char.isprintable() or char > "\u00ff":
            found = "is a line break" if char in "\r\n" else "is not allowed"
            return f"Invalid {what}: character {position} of {len(text)} {found}."
    return ""


def token_name(text: str) -> str:
    """Return the token's name if ``text`` is a complete token; otherwise return ``text`` unchanged."""
    whole = TOKEN.fullmatch(text)
    return whole[1] if whole else text


def without_tokens(text: str) -> str:
    """Redact the secret part of every token in ``text``. The token names remain."""
    return TOKEN.sub(r"\1_(hidden)", text) if "phl_" in text else text
