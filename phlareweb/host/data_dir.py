"""The data directory: its layout, and the secrets and socket path that are needed before Django starts.

| path | contents |
| --- | --- |
| ``secret_key`` | key that signs sessions, generated at the first start, mode 0600 |
| ``admin_token`` | the admin token, generated at the first start, mode 0600 |
| ``phlareweb.sqlite3`` | catalogue, tenants and keys, unless a database URL is set |
| ``bucket/`` | uploaded blocks, unless an S3 bucket is set |
| ``compaction/`` | temporary files of compaction jobs |
| ``import/`` | temporary files of `import_metrics` |
| ``alertmanager/`` | configurations and silences of tenants' Alertmanagers |
| ``redis/`` | socket and working directory of the embedded Redis |
| ``ring/`` | tokens of the ingesters of this machine |
| ``metrics/`` | Prometheus files of the running processes, wiped by each ``up`` |
| ``static/`` | content-hashed, compressed copies of the static files |
| ``run/`` | the lock file of ``up``, files that it writes for its processes and for commands, and the disk's reserve |

Each ingester also has its own folder here for its WAL, heads and blocks.
"""

from __future__ import annotations

import hashlib
import os
import secrets
import tempfile
from dataclasses import dataclass
from pathlib import Path

from phlareweb.host.home import HOME, IS_INSTALLED
from phlareweb.host.user_folders import create_private_folder, user_data_folder

#: A Unix socket path, including its NUL terminator, is limited to 108 bytes on Linux and 104 on macOS.
MAX_SOCKET_PATH_BYTES = 100
SECRET_KEY_BYTES = 48


@dataclass(frozen=True, slots=True)
class DataDirUnusable:
    """The reason why the data directory cannot be used."""

    message: str


def default_data_dir() -> Path:
    """Return the default data directory: ``data/`` in a checkout, or the user's data folder for an
    installed package.
    """
    return user_data_folder() if IS_INSTALLED else HOME / "data"


def secret_key(data_dir: Path) -> str | DataDirUnusable:
    """Return the secret key stored in ``data_dir``, creating the directory and the key if needed."""
    return _stored_secret(data_dir / "secret_key")


def admin_token_path(data_dir: Path) -> Path:
    """Return the path of the admin token file."""
    return data_dir / "admin_token"


def admin_token(data_dir: Path) -> str | DataDirUnusable:
    """Return the admin token stored in ``data_dir``, creating the directory and the token if needed."""
    return _stored_secret(admin_token_path(data_dir))


def _stored_secret(path: Path) -> str | DataDirUnusable:
    """Read a secret from a file, generating the file first if it is missing.

    Concurrent processes get the same secret: each process writes a temporary file and tries to hard-link it to the
    final name, and only the first link succeeds.
    """
    try:
        create_private_folder(path.parent)
        if not path.exists():
            _write_once(path, secrets.token_urlsafe(SECRET_KEY_BYTES))
        secret = path.read_text(encoding="ascii").strip()
    except (OSError, UnicodeDecodeError) as error:
        return DataDirUnusable(f"The data directory {str(path.parent)!r} cannot be used: {error}.")
    return secret or DataDirUnusable(f"{str(path)!r} is empty; remove it, and the next start creates a new one.")


def _write_once(path: Path, content: str) -> None:
    """Create ``path`` atomically with ``content``. Does nothing if it already exists."""
    descriptor, draft = tempfile.mkstemp(prefix=f".{path.name}-", dir=path.parent)
    try:
        with os.fdopen(descriptor, "w", encoding="ascii") as stream:
            stream.write(content + "\n")
            stream.flush()
            os.fsync(stream.fileno())
        try:
            os.link(draft, path)
        except FileExistsError:
            return
    finally:
        os.unlink(draft)


def redis_socket(data_dir: Path) -> Path:
    """Return the socket path of the embedded Redis. The same ``data_dir`` always gives the same path.

    The socket is inside ``data_dir``, or in the temporary directory if that path would be too long.
    """
    socket = data_dir / "redis" / "redis.sock"
    if len(os.fsencode(socket)) <= MAX_SOCKET_PATH_BYTES:
        return socket
    name = hashlib.sha256(os.fsencode(data_dir)).hexdigest()[:16]
    return Path(tempfile.gettempdir()) / f"phlareweb-{os.getuid()}-{name}" / "redis.sock"
