"""API tokens as people copy them and programs print them: what is left around them, and where they must not appear.

Settings, the command ``phlare`` and the log need this too, so it imports the standard library only.
"""

from __future__ import annotations

import re
from typing import Final

#: An API token, wherever it stands. Its name, the first part, may be shown.
TOKEN: Final = re.compile(r"(phl_[a-z2-7]{8})_[A-Za-z0-9_-]{40,}", re.ASCII)

#: What editors, shells and files of variables leave around a token and is never a part of it: blanks, quotes, and the
#: byte-order mark, which a header has as three characters.
_AROUND: Final = (
    " \t\r\n\v\f\0\u00a0\u200b\ufeff" + "\"'`\u2018\u2019\u201a\u201c\u201d\u201e\u00ab\u00bb" + "\u00ef\u00bf"
)


def clean_token(text: str) -> str:
    """Return a token without what cannot belong to it."""
    return text.strip(_AROUND)


def header_problem(text: str, what: str) -> str:
    """Return why no request can carry a text that is meant as ``what``, in a sentence that does not repeat it.

    Nothing when one can.
    """
    for position, char in enumerate(text, 1):
        if not char.isprintable() or char > "\u00ff":
            found = "is a line break" if char in "\r\n" else "is not allowed"
            return f"Invalid {what}: character {position} of {len(text)} {found}."
    return ""


def token_name(text: str) -> str:
    """Return the name of a token that was given whole, and any other text as it is."""
    whole = TOKEN.fullmatch(text)
    return whole[1] if whole else text


def without_tokens(text: str) -> str:
    """Return a text in which nobody can read a token; the names of those that were there remain."""
    return TOKEN.sub(r"\1_(hidden)", text) if "phl_" in text else text
