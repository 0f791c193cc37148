"""Applies ``deviations.toml``, which lists what may differ from a recorded contract."""

import re
import tomllib
from collections.abc import Iterable

from tests.integration.contracts.player import HERE, PRECEDING_VERSION

_DEVIATIONS = tomllib.loads((HERE / "deviations.toml").read_text())


def unexplained(version: str, breaks: Iterable[str]) -> list[str]:
    """Return the differences from a release that ``deviations.toml`` gives no reason for."""
    deviations = [one for one in _DEVIATIONS["corrected"] if version in one["releases"]]
    if version == PRECEDING_VERSION:
        deviations += _DEVIATIONS.get("changed", [])
    patterns = [one["difference"] for one in deviations if one["reason"]]
    return [line for line in breaks if not any(re.search(pattern, line) for pattern in patterns)]
