"""The versions of the packages that are installed beside this one."""

from __future__ import annotations

import re
import shlex
import sys

#: A requirement in the metadata, such as ``click>=8.2; extra == "client"``.
_CLIENT_REQUIREMENT = re.compile(r"""(?P<name>[\w-]+)>=(?P<minimum>[\d.]+); extra == ["']client["']""")


def client_installation() -> str:
    """Return the command that installs what the extra ``client`` lacks, or "" if it is complete."""
    from importlib.metadata import distributions

    requirements = next((found.requires for found in distributions(name="phlareweb")), None) or ()
    missing = [
        f"{requirement['name']}>={requirement['minimum']}"
        for requirement in map(_CLIENT_REQUIREMENT.fullmatch, requirements)
        if requirement and _numbers(installed_version(requirement["name"])) < _numbers(requirement["minimum"])
    ]
    return shlex.join([sys.executable, "-m", "pip", "install", *missing]) if missing else ""


def installed_version(distribution: str) -> str:
    """Return "" if the distribution is not installed."""
    from importlib.metadata import distributions

    return next((found.version for found in distributions(name=distribution)), "")


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"[0-9]+", version)]
