"""S3 as django-storages speaks it: bounds on how long it waits, boto3's own search for credentials, and no checksums
that only Amazon understands.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from http import HTTPStatus
from typing import Any
from urllib.parse import urlsplit

import boto3
import botocore.session
from botocore.config import Config
from botocore.exceptions import ClientError
from storages.backends.s3 import S3Storage
from storages.utils import clean_name

#: Seconds until a server counts as away. Botocore's own 60 s and five attempts would hold an ingester's uploads and a
#: query's blocks for five minutes by one server that hangs.
CONNECT_TIMEOUT_SECONDS = 5
READ_TIMEOUT_SECONDS = 20
#: Attempts at one request. Who needs more patience has a retry of its own: uploads are tried again for ever.
ATTEMPTS = 2

#: What the names of Amazon's S3 end with. One that is missing here loses a checksum beside that of TLS, nothing else.
_AMAZON = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")
#: Botocore's two settings of checksums, which it reads from the environment and the shared configuration.
_CHECKSUMS = ("request_checksum_calculation", "response_checksum_validation")

#: No object is called that; asking for it costs what asking for any costs.
_PROBE_OBJECT = "status-probe"


class S3Blocks(S3Storage):
    """The storage of blocks when ``PHLARE_S3_BUCKET`` is set."""

    client_config: Config

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self.client_config = self.client_config.merge(
            Config(
                connect_timeout=CONNECT_TIMEOUT_SECONDS,
                read_timeout=READ_TIMEOUT_SECONDS,
                retries={"total_max_attempts": ATTEMPTS, "mode": "standard"},
            )
        )

    @property
    def connection(self) -> Any:
        """Return this thread's connection.

        Where it leads may be said by boto3's own configuration, so the first one is asked, and made again for a server
        that is not Amazon's.
        """
        connection = super().connection
        client = connection.meta.client
        if not is_amazon(client.meta.endpoint_url) and (missing := self._checksums_unset()):
            self.client_config = self.client_config.merge(Config(**dict.fromkeys(missing, "when_required")))
            del self._connections.connection
            connection = super().connection
        return connection

    def read_part(self, name: str, start: int, size: int) -> bytes:
        """Return ``size`` bytes of an object from ``start`` on. Raises FileNotFoundError."""
        key = self._normalize_name(clean_name(name))
        try:
            answer = self.connection.meta.client.get_object(
                Bucket=self.bucket_name, Key=key, Range=f"bytes={start}-{start + size - 1}"
            )
            return bytes(answer["Body"].read())
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] == HTTPStatus.NOT_FOUND:
                raise FileNotFoundError(name) from error
            raise

    def check_access(self) -> None:
        """Raise unless the bucket can be read; a refusal names the permission that is missing."""
        try:
            self.exists(_PROBE_OBJECT)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != HTTPStatus.FORBIDDEN:
                raise
            raise PermissionError(self._why_refused()) from error

    def _why_refused(self) -> str:
        """Return why a missing object was answered with 403. That answer has no body; the one to a listing has."""
        try:
            self.connection.meta.client.list_objects_v2(Bucket=self.bucket_name, Prefix=self.location, MaxKeys=1)
        except ClientError as error:
            if error.response["Error"].get("Code") != "AccessDenied":
                return f"Bucket {self.bucket_name}: {error}"
            return (
                f"The credentials lack s3:ListBucket on bucket {self.bucket_name}: blocks are uploaded and read, but "
                "retention and `catalogue rebuild` fail."
            )
        return f"The credentials lack s3:GetObject on bucket {self.bucket_name}: its blocks cannot be read."

    def _checksums_unset(self) -> list[str]:
        """Return the checksum settings that neither we nor the operator have chosen."""
        unset = [name for name in _CHECKSUMS if getattr(self.client_config, name) is None]
        if not unset:
            return []
        shared = botocore.session.Session(profile=self.session_profile).get_scoped_config()
        return [name for name in unset if f"AWS_{name.upper()}" not in os.environ and name not in shared]

    def _create_session(self) -> boto3.Session:
        """Return a session with the keys of the settings; without them boto3 looks in all of its places.

        The region is also that of the service that gives an assumed role its keys.
        """
        if self.session_profile:
            return boto3.Session(profile_name=self.session_profile, region_name=self.region_name)
        if not (self.access_key or self.secret_key):
            return boto3.Session(region_name=self.region_name)
        return boto3.Session(
            self.access_key,
            self.secret_key,
            self.security_token or token_of(self.access_key, os.environ),
            region_name=self.region_name,
        )


def is_amazon(endpoint_url: str) -> bool:
    """Return whether an endpoint belongs to Amazon."""
    return (urlsplit(endpoint_url).hostname or "").endswith(_AMAZON)


def token_of(access_key: str | None, environment: Mapping[str, str]) -> str | None:
    """Return the session token in the environment, unless it belongs to another key there."""
    if environment.get("AWS_ACCESS_KEY_ID", access_key) != access_key:
        return None
    return environment.get("AWS_SESSION_TOKEN") or environment.get("AWS_SECURITY_TOKEN")
