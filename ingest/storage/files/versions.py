"""Keeps a release away from data that only later releases can read."""

import re

from ingest.storage.files.errors import NewerFormatError


def check_version(subject: str, oldest: str, running: str) -> None:
    """Raise NewerFormatError if the release ``running`` is older than ``oldest``, which ``subject`` requires."""
    if _numbers(running) < _numbers(oldest):
        raise NewerFormatError(f"{subject} needs phlareweb {oldest} or later, but this is {running}")


def _numbers(version: str) -> list[int]:
    """Return the major, minor and patch number. A pre-release counts as its release."""
    return [int(number) for number in re.findall(r"[0-9]+", version)[:3]]
