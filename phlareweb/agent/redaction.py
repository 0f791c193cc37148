"""Removes data from strings that a program builds at run time. Used in the profiled process and in the uploader."""

from __future__ import annotations

import re
from functools import lru_cache
from os import F_OK, access  # bound early, because the program may mock them

#: Replaces whatever is removed.
PLACEHOLDER = "_"
MAX_NAME_LENGTH = 1024
#: A Unicode noncharacter. It precedes a text that :func:`public_text` must not change.
_VERBATIM = "\ufdd0"

# The patterns are compiled at their first use, which most programs never reach.
_CREDENTIALS = r"(?<=://)[^\s/:]*:(?!\d+/)\S*@|(?<=://)[^\s/]*@"
_QUERY_OF_URL = r"(://[^\s?#]*)[?#]\S*"
_QUERY_OF_PATH = r"(?<=\S)\?(?=\S*=)\S*"
_EMAIL = r"(?<![\w.%+'-])[\w.%+'-]+(?:@|%40)(?:[\w-]+\.)+[^\W\d_]{2,}"
#: What ``compile`` was given is a path, or else a description that may quote the code itself.
_PATH = r"[^\s'\"=(<]*|/[^\n]*\.\w+"
_PSEUDO_FILE = r"<(?:frozen )?[\w./-]+>"


def public_text(text: str) -> str:
    """Remove e-mail addresses, and the credentials, query and fragment of URLs, unless the text is :func:`verbatim`."""
    if text.startswith(_VERBATIM):
        return text[1:]
    if not _may_have_secrets(text):
        return text
    return re.sub(_EMAIL, PLACEHOLDER, re.sub(_QUERY_OF_URL, r"\1", re.sub(_CREDENTIALS, "", text)))


def verbatim(text: str) -> str:
    """Mark a value that the program has explicitly asked the profiler to send."""
    return _VERBATIM + text if _may_have_secrets(text) else text


def without_secrets(name: str) -> str:
    """Like :func:`public_text`, but also remove the query of a bare path, which would damage a route or a statement."""
    if "?" in name or _may_have_secrets(name):
        return re.sub(_QUERY_OF_PATH, "", public_text(name[: 2 * MAX_NAME_LENGTH].lstrip(_VERBATIM)))
    return name


def public_file(file: str) -> str:
    """Like :func:`public_text`, but a file that exists keeps its path."""
    return public_text(file) if _may_have_secrets(file) and not _exists(file) else file


def _may_have_secrets(text: str) -> bool:
    return "@" in text or "%40" in text or "://" in text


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

    def __init__(self) -> None:
        self.has_free_text = True
        self.packages: tuple[str, ...] = ()  #: installed packages that are the application
        self.hosts: tuple[str, ...] = ()  #: see ``AgentConfig.hosts``


#: Of this process.
policy = TextPolicy()
