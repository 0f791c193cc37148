"""Gets the profiles that ingesters have not uploaded yet into the bucket, or says that they may be missing."""

from __future__ import annotations

import fcntl
import json
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from http.client import HTTPException
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote
from urllib.request import ProxyHandler, Request, build_opener

from phlareweb.archive.blocks import METADATA_FOLDER, StoredBlock
from phlareweb.archive.errors import library
from phlareweb.archive.location import BucketLocation
from phlareweb.host import local_servers

#: Ingesters normally upload a profile within this time of its timestamp.
_UPLOADED_AFTER_NS: Final = 3 * 3600 * 10**9
_FLUSH_TIMEOUT_SECONDS: Final = 600


def upload_recent(place: BucketLocation) -> bool:
    """If the bucket is that of a server that this user runs, make the server upload all its data.

    Returns whether it has done so.
    """
    folder = Path(place.folder).resolve()
    for server in local_servers.running():
        if Path(server.data_dir, "bucket").resolve() == folder:
            try:
                for instance in _request(server.url, "GET", "ring")["instances"]:
                    _request(server.url, "POST", f"ring/instances/{quote(instance['id'], safe='')}/flush?wait=true")
            except (OSError, HTTPException, ValueError):
                return False
            return True
    return False


def recency_notice(place: BucketLocation, blocks: Sequence[StoredBlock], until_ns: int | None) -> str | None:
    """Return a message if a running server may have profiles before ``until_ns`` that are not in ``blocks``."""
    if (until_ns is not None and until_ns < time.time_ns() - _UPLOADED_AFTER_NS) or not _may_be_in_use(place):
        return None
    newest_ns = max((block.max_time_ns for block in blocks), default=None)
    stored = (
        "none of this range is stored yet"
        if newest_ns is None
        else f"the newest stored one is from {datetime.fromtimestamp(newest_ns // 10**9, UTC):%Y-%m-%d %H:%M:%S} UTC"
    )
    return f"Recent profiles may be missing: ingesters upload hourly, and {stored}. `phlareweb flush` uploads them now."


def _may_be_in_use(place: BucketLocation) -> bool:
    """Return False for a folder of blocks that has no server, a backup, and the data of an ``up`` that has stopped."""
    identity = place.files.get_file_info(f"{place.folder}/{METADATA_FOLDER}/identity.json")
    if not identity.is_file:
        return False
    if not isinstance(place.files, library("pyarrow.fs").LocalFileSystem):
        return True
    parent = Path(place.folder).parent
    if (parent / "backup.json").exists():
        return False
    try:
        with open(parent / "run" / "up.lock", "rb") as lock:
            fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError:
        return True
    return False


def _request(url: str, method: str, path: str) -> Any:
    headers = {"Authorization": f"Bearer {local_servers.admin_token(url)}"}
    request = Request(f"{url.rstrip('/')}/api/v1/{path}", headers=headers, method=method)
    with build_opener(ProxyHandler({})).open(request, timeout=_FLUSH_TIMEOUT_SECONDS) as response:
        return json.load(response)
