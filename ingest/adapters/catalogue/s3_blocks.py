"""The S3 backend of django-storages, adapted for storing blocks.

It uses short timeouts and boto3's default credential chain, and supports servers that lack Amazon's checksums.
"""

import os
import shutil
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing
from functools import partial
from http import HTTPStatus
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import boto3
import botocore.session
from botocore.config import Config
from botocore.exceptions import ClientError
from storages.backends.s3 import S3Storage

from ingest.adapters.catalogue.storages_bucket import (
    ATTEMPTS,
    CONNECT_TIMEOUT_SECONDS,
    COPY_BYTES,
    READ_TIMEOUT_SECONDS,
    StorageBucket,
)
from ingest.storage.files.bucket import check_key

#: Idle connections that a process retains for its threads.
POOL_SIZE = 32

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
                max_pool_connections=POOL_SIZE,
            )
        )
        self._resource: Any = None
        self._resource_pid = 0
        self._connecting = threading.Lock()

    @property
    def connection(self) -> Any:
        """Return the process's S3 resource. Its client is thread-safe, and retains connections and credentials.

        django-storages has one per thread, so each short-lived thread would assume the role and connect again.
        """
        with self._connecting:
            if self._resource_pid != os.getpid():
                session = self._create_session()
                has_credentials = session.get_credentials() is not None
                self._resource = self._new_resource(session)
                # A client never searches for credentials again, so one without any is not retained.
                self._resource_pid = os.getpid() if has_credentials else 0
            return self._resource

    @property
    def bucket(self) -> Any:
        """Return the bucket's resource. The base class would retain it, with a client that may lack credentials."""
        return self.connection.Bucket(self.bucket_name)

    @property
    def description(self) -> str:
        return f"S3, bucket {self.bucket_name}"

    def as_bucket(self) -> S3Bucket:
        return S3Bucket(self)

    def read_object[T](self, name: str, consume: Callable[[Any], T], **options: str) -> T:
        """Send one GET request, and pass the stream of its body to ``consume``. Raises FileNotFoundError."""
        try:
            response = self.connection.meta.client.get_object(
                Bucket=self.bucket_name, Key=self._normalize_name(name), **options
            )
        except ClientError as error:
            if error.response["ResponseMetadata"]["HTTPStatusCode"] == HTTPStatus.NOT_FOUND:
                raise FileNotFoundError(name) from error
            raise
        with closing(response["Body"]) as body:
            return consume(body)

    def list_pages(self, prefix: str, after: str) -> Iterator[list[str]]:
        """Yield the names with a prefix, in folders of any depth. Each page is one request.

        This uses version 1 of the listing API, which every S3-compatible store has. A page continues after the last
        key of the previous one, never after its ``NextMarker``. SeaweedFS and Ceph do not URL-encode that field, so
        botocore's decoding turns the key ``%54eam/a`` into ``Team/a``, and the keys between the two would be skipped.
        """
        client, root = self.connection.meta.client, self._normalize_name("")
        scope = {"Bucket": self.bucket_name, "Prefix": root + prefix}
        # A marker before the prefix excludes nothing, but SeaweedFS then returns no keys at all.
        marker = root + after if after and after >= prefix else ""
        while True:
            page = client.list_objects(**scope, **({"Marker": marker} if marker else {}))
            names = _names_in(page, root)
            yield names
            if not page["IsTruncated"]:
                return
            if not names:
                break
            marker = root + names[-1]
        # A page of a versioned bucket is empty if it had only deleted objects. Version 2 has opaque tokens to go on.
        for page in client.get_paginator("list_objects_v2").paginate(**scope, StartAfter=marker):
            yield _names_in(page, root)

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

    def _new_resource(self, session: boto3.Session) -> Any:
        """Return a resource whose optional checksums are disabled, unless its endpoint belongs to Amazon.

        The endpoint may come from boto3's own configuration, so it is known only once a resource exists.
        """
        create = partial(
            session.resource,
            "s3",
            region_name=self.region_name,
            use_ssl=self.use_ssl,
            endpoint_url=self.endpoint_url,
            verify=self.verify,
        )
        resource = create(config=self.client_config)
        if not is_amazon(resource.meta.client.meta.endpoint_url) and (missing := self._checksums_unset()):
            self.client_config = self.client_config.merge(Config(**dict.fromkeys(missing, "when_required")))
            resource = create(config=self.client_config)
        return resource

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


class S3Bucket(StorageBucket):
    """Sends one request per read, and one per page of a listing.

    Through Django's storage interface, a read takes three requests, and a listing one per folder.
    """

    _storage: S3Blocks

    def get(self, key: str) -> bytes:
        return self._read_object(key, lambda body: bytes(body.read()))

    def read(self, key: str, start: int, size: int) -> bytes:
        return self._read_object(key, lambda body: bytes(body.read()), Range=f"bytes={start}-{start + size - 1}")

    def download(self, key: str, target: Path) -> None:
        def copy(body: Any) -> None:
            with target.open("wb") as sink:
                shutil.copyfileobj(body, sink, COPY_BYTES)

        self._read_object(key, copy)

    def exists(self, key: str) -> bool:
        check_key(key)
        return self._call(key, lambda: bool(self._storage.exists(key)))

    def size(self, key: str) -> int:
        check_key(key)
        return self._call(key, lambda: int(self._storage.size(key)))

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        if folder := prefix.rpartition("/")[0]:
            check_key(folder)
        pages = self._storage.list_pages(prefix, after)
        while (keys := self._call(prefix, lambda: next(pages, None))) is not None:
            # Consoles and file system drivers create empty objects that stand for folders.
            yield from (key for key in keys if key and not key.endswith("/"))

    def _read_object[T](self, key: str, consume: Callable[[Any], T], **options: str) -> T:
        check_key(key)
        return self._call(key, lambda: self._storage.read_object(key, consume, **options))


def _names_in(page: Mapping[str, Any], root: str) -> list[str]:
    return [entry["Key"].removeprefix(root) for entry in page.get("Contents", ())]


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
