"""Removes data from strings that a program builds at run time. Used in the profiled process and in the uploader."""

from __future__ import annotations

import re
from functools import lru_cache
from os import F_OK, access  # bound early, because the program may mock them

#: Replaces whatever is removed.
PLACEHOLDER = "_"
MAX_NAME_LENGTH = 1024

# The patterns are compiled at their first use, which most programs never reach.
_CREDENTIALS = r"(?<=://)[^\s/]*@|(?<=://)[^\s/:]*:(?!\d+/)\S*@"
_QUERY = r"(?<=\S)\?(?=\S*=)\S*|(://[^\s?#]*)[?#]\S*"
_EMAIL = r"(?<![\w.%+'-])[\w.%+'-]+(?:@|%40)(?:[\w-]+\.)+[^\W\d_]{2,}"
#: What ``compile`` was given is a path, or else a description that may quote the code itself.
_PATH = r"[^\s'\"=(<]*|/[^\n]*\.\w+"
_PSEUDO_FILE = r"<(?:frozen )?[\w./-]+>"


def without_secrets(text: str) -> str:
    """Remove e-mail addresses, and the credentials, query and fragment of URLs."""
    if "@" in text or "?" in text or "%40" in text or "://" in text:
        text = re.sub(_QUERY, r"\1", re.sub(_CREDENTIALS, "", text[: 2 * MAX_NAME_LENGTH]))
        return re.sub(_EMAIL, PLACEHOLDER, text)
    return text


@lru_cache(maxsize=8192)
def public_code(function: str, file: str, has_free_text: bool) -> tuple[str, str]:
    """Return the name and the file of a function or template as they are sent. Only generated code is affected."""
    if file.startswith("/") and file.endswith(".py") and "@" not in file and has_free_text:
        return without_secrets(function), file
    if file.startswith(("<frozen ", "</phlareweb/")) or _exists(file):
        return without_secrets(function), file
    if not has_free_text:
        return function if function in ("<module>", "<lambda>") else "<generated>", "<generated>"
    if not (re.fullmatch(_PSEUDO_FILE, file) or re.fullmatch(_PATH, file := without_secrets(file))):
        kind = re.match(r"<[A-Za-z]+(?=[ :])", file)
        file = f"{kind[0]} {PLACEHOLDER}>" if kind else "<generated>"
    return without_secrets(function), file


def _exists(path: str) -> bool:
    return path.isprintable() and access(path, F_OK)


class TextPolicy:
    """The settings that decide which strings a profiled process sends."""

    def __init__(self, has_free_text: bool = True, packages: tuple[str, ...] = ()) -> None:
        self.has_free_text = has_free_text
        self.packages = packages  #: installed packages that are the application


#: Of this process. The uploader serves many, and has a policy for each.
policy = TextPolicy()
