"""Stores the environment variables with which ``up`` last ran, for use by commands and backups.

The file is ``run/settings.env`` in the data directory, and can be sourced by a shell. It may contain credentials, so
only its owner can read it.
"""

import os
import shlex
import tempfile
from collections.abc import Mapping
from pathlib import Path

FILE_NAME = "run/settings.env"
#: Variables that locate the file itself, or that only configure clients.
_NOT_RECORDED = frozenset({"PHLARE_DATA_DIR", "PHLARE_URL", "PHLARE_TOKEN", "PHLARE_TENANT"})
_FILE_SUFFIX = "_FILE"


def record(data_dir: Path, variables: Mapping[str, str]) -> None:
    """Write the variables to the file atomically. Its folder must exist. Raises ``OSError``.

    Paths are made absolute, because commands may run in other directories.
    """
    lines = []
    for name, value in sorted(variables.items()):
        if name.startswith("PHLARE_") and name not in _NOT_RECORDED and value.strip():
            is_path = name.endswith(("_DIR", _FILE_SUFFIX))
            lines.append(
                f"{name}={shlex.quote(str(Path(value.strip()).expanduser().absolute()) if is_path else value)}\n"
            )
    descriptor, draft = tempfile.mkstemp(prefix=".settings-", dir=(data_dir / FILE_NAME).parent)
    with open(descriptor, "wb") as file:
        file.write(os.fsencode("".join(lines)))
        file.flush()
        os.fsync(descriptor)
    os.replace(draft, data_dir / FILE_NAME)


def unset_in(shell: Mapping[str, str], data_dir: Path) -> dict[str, str]:
    """Return the recorded variables that are not set in ``shell``.

    The result is empty if ``up`` has never run on this data directory. ``NAME`` and ``NAME_FILE`` count as one
    variable. Raises OSError or ValueError if the file cannot be read.
    """
    try:
        text = os.fsdecode((data_dir / FILE_NAME).read_bytes())
    except FileNotFoundError, NotADirectoryError:
        return {}
    recorded = dict(word.split("=", 1) for word in shlex.split(text))
    given = {name.removesuffix(_FILE_SUFFIX) for name in shell}
    return {name: value for name, value in recorded.items() if name.removesuffix(_FILE_SUFFIX) not in given}
