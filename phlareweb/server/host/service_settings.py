"""Lets a command on a host with the systemd units of ``deploy/systemd`` work on their installation.

Only the units get the files in ``/etc/phlareweb``. A command without them would create an empty SQLite database, and
succeed on that.
"""

import os
import pwd
import re
from pathlib import Path

FOLDER = Path("/etc/phlareweb")
#: In the order of the units, in which a later file overrides an earlier one. Only the first must exist.
_FILES = ("phlareweb.env", "secrets.env", "host.env")
#: What the units set themselves.
_OF_THE_UNITS = {"PHLARE_DATA_DIR": "/var/lib/phlareweb", "NUMBA_CACHE_DIR": "/var/cache/phlareweb/kernels"}
_USER = "phlareweb"
#: systemd's syntax: quoted parts and then an unquoted rest, in which quotes and # are ordinary characters.
_ASSIGNMENT = re.compile(
    r"^[ \t]*(?P<name>\w+)[ \t]*=[ \t]*"
    r"""(?P<quoted>(?:(?:'[^']*'|"(?:\\.|[^"\\])*")[ \t]*)*)"""
    r"(?P<rest>(?:\\.|[^\\\n])*)",
    re.MULTILINE | re.DOTALL,
)
_QUOTED = re.compile(r"'([^']*)'|" r'"((?:\\.|[^"\\])*)"', re.DOTALL)


def are_installed(folder: Path) -> bool:
    """Return whether this host has the units' settings. A folder that cannot be searched counts."""
    return os.path.exists(folder / _FILES[0]) or (folder.is_dir() and not os.access(folder, os.X_OK))


def read_variables(folder: Path) -> dict[str, str]:
    """Return the units' variables. Raises OSError."""
    variables = dict(_OF_THE_UNITS)
    for name in _FILES:
        try:
            text = os.fsdecode((folder / name).read_bytes())
        except FileNotFoundError:
            continue
        variables |= {found["name"]: _value_of(found) for found in _ASSIGNMENT.finditer(text)}
    return variables


def become_service_user() -> None:
    """If this process is root, go on as the units' user, so that it creates no files that they cannot use."""
    if os.getuid() != 0:
        return
    try:
        user = pwd.getpwnam(_USER)
    except KeyError:  # the operator has changed the units
        return
    os.initgroups(_USER, user.pw_gid)
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)
    os.environ["HOME"] = user.pw_dir


def _value_of(assignment: re.Match[str]) -> str:
    parts = [single or _unescape(r'["\\`$\n]', double) for single, double in _QUOTED.findall(assignment["quoted"])]
    return "".join(parts) + _unescape(".", assignment["rest"].rstrip())


def _unescape(escapable: str, text: str) -> str:
    """Remove the backslashes before some characters. An escaped line break disappears."""
    return re.sub(rf"\\({escapable})", lambda found: found[1].strip("\n"), text, flags=re.DOTALL)
