"""Resolves the location of an archive: a local folder, or an S3 bucket that is accessed with the server's settings."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from phlareweb.archive.errors import ArchiveError, library
from phlareweb.common.variables import Variables

S3 = "s3://"


@dataclass(frozen=True, slots=True)
class BucketLocation:
    """A folder in a PyArrow file system, with one subfolder per tenant."""

    files: Any
    folder: str


def find_place(address: str | os.PathLike[str], variables: Mapping[str, str]) -> BucketLocation:
    """Resolve ``s3://bucket/prefix``, a data directory or a bucket folder to a location."""
    fs = library("pyarrow.fs")
    text = os.fspath(address)
    if text.startswith(S3):
        return BucketLocation(fs.S3FileSystem(**_s3_options(variables)), text.removeprefix(S3).strip("/"))
    if "://" in text:
        raise ArchiveError(f"{text} cannot be opened: give a folder or s3://bucket/prefix.")
    folder = Path(text).expanduser().absolute()
    if not folder.is_dir():
        raise ArchiveError(f"There is no folder {folder}.")
    inside = folder / "bucket"
    # "bucket" could also be a tenant's name. In that case the folder contains blocks directly.
    is_data_dir = inside.is_dir() and next(inside.glob("*/meta.json"), None) is None
    return BucketLocation(fs.LocalFileSystem(), str(inside if is_data_dir else folder))


def _s3_options(variables: Mapping[str, str]) -> dict[str, Any]:
    """Return the options for PyArrow's S3 client. Unset options fall back to the standard AWS configuration."""
    env = Variables(variables)
    endpoint = env.env_text("PHLARE_S3_ENDPOINT_URL")
    scheme, _, host = endpoint.rpartition("://")
    options = {
        "endpoint_override": host.rstrip("/"),
        "scheme": scheme,
        "region": env.env_text("PHLARE_S3_REGION"),
        "access_key": env.env_secret("PHLARE_S3_ACCESS_KEY_ID"),
        "secret_key": env.env_secret("PHLARE_S3_SECRET_ACCESS_KEY"),
        "session_token": env.env_secret("PHLARE_S3_SESSION_TOKEN"),
    }
    if env.problems:
        raise ArchiveError(" ".join(problem.message for problem in env.problems))
    given: dict[str, Any] = {name: value for name, value in options.items() if value}
    style = env.env_choice("PHLARE_S3_ADDRESSING_STYLE", "auto", ("auto", "path", "virtual"))
    return given | {"force_virtual_addressing": style == "virtual"}
