"""The S3 backend of django-storages, adapted for storing blocks.

It uses short timeouts and boto3's default credential chain, and supports servers that lack Amazon's checksums.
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

#: With botocore's defaults (60 s, five attempts), a hung server would block uploads and queries for five minutes.
CONNECT_TIMEOUT_SECONDS = 5
READ_TIMEOUT_SECONDS = 20
#: Maximum attempts per request. Some callers retry on top of this; for example, uploads are retried indefinitely.
ATTEMPTS = 2

#: Host name suffixes of Amazon S3. If a suffix is missing from this list, only a checksum is disabled; TLS still
#: protects the transfer.
_AMAZON = (".amazonaws.com", ".amazonaws.com.cn", ".amazonaws.eu", ".api.aws")
#: Botocore's checksum options, which it also reads from the environment and the shared configuration file.
_CHECKSUMS = ("request_checksum_calculation", "response_checksum_validation")

#: A key that does not exist, used to check access.
_PROBE_OBJECT = "status-probe"


class S3Blocks(S3Storage):
    """The block storage backend when ``PHLARE_S3_BUCKET`` is set."""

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

        The endpoint may come from boto3's own configuration, so the endpoint is known only once a connection exists. If
        the endpoint does not belong to Amazon, the connection is recreated with optional checksums disabled.
        """
        connection = super().connection
        client = connection.meta.client
        if not is_amazon(client.meta.endpoint_url) and (missing := self._checksums_unset()):
            self.client_config = self.client_config.merge(Config(**dict.fromkeys(missing, "when_required")))
            del self._connections.connection
            connection = super().connection
        return connection

    def read_part(self, name: str, start: int, size: int) -> bytes:
        """Return ``size`` bytes of an object, starting at offset ``start``. Raises FileNotFoundError."""
        key = self._normalize_name(clean_name(name))
        try:
            response = self.connection.meta.client.get_object(
                Bucket=self.bucket_name, Key=key, Range=f"bytes={start}-{start + size - 1}"
            )
            return bytes(response["Body"].read())
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] == HTTPStatus.NOT_FOUND:
                raise FileNotFoundError(name) from error
            raise

    def check_access(self) -> None:
        """Raise unless the bucket is readable. If access is denied, the PermissionError names the missing
        permission.
        """
        try:
            self.exists(_PROBE_OBJECT)
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] != HTTPStatus.FORBIDDEN:
                raise
            raise PermissionError(self._explain_forbidden()) from error

    def _explain_forbidden(self) -> str:
        """Explain why a request for a missing object got a 403.

        The 403 response has no body, so this method lists the bucket to obtain an error code.
        """
        try:
            self.connection.meta.client.list_objects_v2(Bucket=self.bucket_name, Prefix=self.location, MaxKeys=1)
        except ClientError as error:
            if error.response["Error"].get("Code") != "AccessDenied":
                return f"Bucket {self.bucket_name}: {error}"
            return (
                f"The credentials lack s3:ListBucket on bucket {self.bucket_name}: blocks are uploaded and read, but "
                'retention and "phlareweb catalogue rebuild" fail.'
            )
        return f"The credentials lack s3:GetObject on bucket {self.bucket_name}: its blocks cannot be read."

    def _checksums_unset(self) -> list[str]:
        """Return the checksum options that are set neither in the client configuration nor by the operator."""
        unset = [name for name in _CHECKSUMS if getattr(self.client_config, name) is None]
        if not unset:
            return []
        shared = botocore.session.Session(profile=self.session_profile).get_scoped_config()
        return [name for name in unset if f"AWS_{name.upper()}" not in os.environ and name not in shared]

    def _create_session(self) -> boto3.Session:
        """Return a session with the configured keys, or with boto3's default credential chain if no keys are
        configured.

        The region also selects the STS endpoint for assumed roles.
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
    """Return the AWS session token from the environment.

    Returns None if the environment specifies an access key other than ``access_key``.
    """
    if environment.get("AWS_ACCESS_KEY_ID", access_key) != access_key:
        return None
    return environment.get("AWS_SESSION_TOKEN") or environment.get("AWS_SECURITY_TOKEN")
