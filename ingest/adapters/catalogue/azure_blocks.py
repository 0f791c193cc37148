"""The Azure Blob Storage backend of django-storages, adapted for storing blocks. Needs the extra ``azure``.

Azure Blob Storage uses django-storages and Microsoft's client, as an optional extra. Azure has no S3 API. The client
depends on ``cryptography`` and ``requests``, which other installations do not need.
"""

import copy
import io
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

from azure.core.exceptions import ResourceNotFoundError
from azure.core.pipeline.transport import RequestsTransport
from azure.storage.blob import BlobClient, ContainerClient, ExponentialRetry, StorageErrorCode
from storages.backends.azure_storage import AzureStorage

from ingest.adapters.catalogue.storages_bucket import (
    ATTEMPTS,
    CONNECT_TIMEOUT_SECONDS,
    READ_TIMEOUT_SECONDS,
    StorageBucket,
)
from ingest.storage.files.bucket import check_key
from ingest.storage.files.errors import ObjectNotFoundError

#: Keys per listing request, which is Azure's maximum.
PAGE_KEYS = 5000
#: The client holds one response of a download in memory. Its default for the first is 32 MiB.
_RESPONSE_BYTES = 8 << 20


class _StreamingTransport(RequestsTransport):
    """Sends a body in small pieces, so that the timeout limits a stall and not the whole upload.

    The client passes bytes, which urllib3 would send in one call that must end within the connection timeout.
    """

    def send(self, request: Any, **options: Any) -> Any:
        if isinstance(request.data, bytes) and request.data:
            request = copy.copy(request)  # a retry sends the original again
            request.data = io.BytesIO(request.data)
        return super().send(request, **options)


class AzureBlocks(AzureStorage):
    """The block storage backend when ``PHLARE_AZURE_CONTAINER`` is set."""

    def __init__(self, **options: Any) -> None:
        # Without an encoding, the client never decompresses an object because of its name.
        super().__init__(overwrite_files=True, object_parameters={"content_encoding": None}, timeout=None, **options)
        self._container: ContainerClient | None = None
        self._container_pid = 0
        self._connecting = threading.Lock()

    @property
    def client(self) -> ContainerClient:
        """Return the process's client. With a connection string, django-storages would pass it no timeouts."""
        with self._connecting:
            if self._container is None or self._container_pid != os.getpid():
                self._container = ContainerClient.from_connection_string(
                    self.connection_string,
                    self.azure_container,
                    transport=_StreamingTransport(
                        connection_timeout=CONNECT_TIMEOUT_SECONDS, read_timeout=READ_TIMEOUT_SECONDS
                    ),
                    # By default, the first retry waits for 15 s.
                    retry_policy=ExponentialRetry(
                        initial_backoff=0, increment_base=1, retry_total=ATTEMPTS - 1, random_jitter_range=0
                    ),
                    max_single_get_size=_RESPONSE_BYTES,
                    max_chunk_get_size=_RESPONSE_BYTES,
                )
                self._container_pid = os.getpid()
            return self._container

    @property
    def description(self) -> str:
        return f"Azure, container {self.azure_container}"

    @property
    def root(self) -> str:
        """The prefix of all blob names: empty, or ending with a slash."""
        location = self.location.strip("./")
        return f"{location}/" if location else ""

    def as_bucket(self) -> AzureBucket:
        return AzureBucket(self)

    def check_access(self) -> None:
        """Raise unless the container can be listed."""
        next(self.client.list_blob_names(name_starts_with=self.root, results_per_page=1).by_page())


class AzureBucket(StorageBucket):
    """Reads byte ranges, and lists page by page.

    Through Django's storage interface, each read downloads the whole object, and each listing the whole container.
    """

    _storage: AzureBlocks

    def get(self, key: str) -> bytes:
        return self._use_blob(key, lambda blob: blob.download_blob().readall())

    def read(self, key: str, start: int, size: int) -> bytes:
        return self._use_blob(key, lambda blob: blob.download_blob(start, size).readall())

    def download(self, key: str, target: Path) -> None:
        def save(blob: BlobClient) -> None:
            stream = blob.download_blob()  # sends the first request, so a missing object creates no file
            with target.open("wb") as sink:
                stream.readinto(sink)

        self._use_blob(key, save)

    def exists(self, key: str) -> bool:
        with suppress(ObjectNotFoundError):
            self.size(key)
            return True
        return False

    def size(self, key: str) -> int:
        return self._use_blob(key, lambda blob: blob.get_blob_properties().size)

    def list(self, prefix: str, after: str = "") -> Iterator[str]:
        if folder := prefix.rpartition("/")[0]:
            check_key(folder)
        pages = self._list_pages(prefix, after)
        while (keys := self._call(prefix, lambda: next(pages, None))) is not None:
            # Azure includes the key at which it starts, and Azurite ignores `start_from` altogether.
            yield from (key for key in keys if key > after and not key.endswith("/"))

    def _list_pages(self, prefix: str, after: str) -> Iterator[tuple[str, ...]]:
        root = self._storage.root
        position: dict[str, Any] = {"start_from": root + after} if after > prefix else {}
        names = self._storage.client.list_blob_names(
            name_starts_with=root + prefix, results_per_page=PAGE_KEYS, **position
        )
        for page in names.by_page():
            yield tuple(name.removeprefix(root) for name in page)

    def _use_blob[T](self, key: str, use: Callable[[BlobClient], T]) -> T:
        """Call ``use`` with an object's client. A missing container is an error, and not a missing object."""
        check_key(key)

        def call() -> T:
            try:
                return use(self._storage.client.get_blob_client(self._storage.root + key))
            except ResourceNotFoundError as error:
                if getattr(error, "error_code", None) == StorageErrorCode.CONTAINER_NOT_FOUND:
                    raise
                raise ObjectNotFoundError(key) from error

        return self._call(key, call)
