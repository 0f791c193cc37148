"""Azurite, Microsoft's emulator of Azure Blob Storage, on the loopback interface and without telemetry."""

from __future__ import annotations

import base64
import os
import socket
import subprocess
from datetime import UTC, datetime, timedelta
from pathlib import Path

from azure.storage.blob import ContainerClient, generate_container_sas

from tests.support.clients.toolchains import node_project
from tests.support.cluster.cluster import free_port
from tests.support.cluster.s3_server import Gate
from tests.support.waiting import wait_for

ACCOUNT, CONTAINER = "phlare", "profiles"
KEY = base64.b64encode(b"test-secret").decode()


class Azurite:
    """A server with one empty container, behind a gate. It stores its blobs in memory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._port = free_port()
        self._process: subprocess.Popen[bytes] | None = None
        self.gate = Gate(self._port)

    def start(self) -> None:
        """Start the server, open the gate and create the container."""
        program = node_project(Path(__file__).with_name("azurite_package")) / "node_modules/.bin/azurite-blob"
        command = [program, "--disableTelemetry", "--silent", "--inMemoryPersistence", "--skipApiVersionCheck"]
        # Node would close an idle connection after five seconds, possibly while a request arrives on it.
        command += ["--blobHost=127.0.0.1", f"--blobPort={self._port}", "--blobKeepAliveTimeout=600"]
        environment = os.environ | {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{KEY}"}
        with (self._folder / "azurite.log").open("wb") as log:
            self._process = subprocess.Popen(command, cwd=self._folder, env=environment, stdout=log, stderr=log)
        wait_for(self._listens, "Azurite listens")
        self.gate.open()
        with self._client() as client:
            client.create_container()

    def stop(self) -> None:
        self.gate.shut()
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def connection_string(self, permissions: str = "") -> str:
        """Return a connection string with the account's key, or with a signature that grants only ``permissions``."""
        endpoint = f"BlobEndpoint=http://127.0.0.1:{self.gate.port}/{ACCOUNT}"
        if not permissions:
            return f"{endpoint};AccountName={ACCOUNT};AccountKey={KEY}"
        expiry = datetime.now(UTC) + timedelta(days=1)
        signature = generate_container_sas(ACCOUNT, CONTAINER, KEY, permission=permissions, expiry=expiry)
        return f"{endpoint};SharedAccessSignature={signature}"

    def options(self, prefix: str = "") -> dict[str, str]:
        """Return the django-storages options for this server."""
        return {"azure_container": CONTAINER, "location": prefix, "connection_string": self.connection_string()}

    def environment(self, prefix: str = "") -> dict[str, str]:
        """Return the environment variables that make a cluster use this server."""
        return {
            "PHLARE_AZURE_CONTAINER": CONTAINER,
            "PHLARE_AZURE_PREFIX": prefix,
            "PHLARE_AZURE_CONNECTION_STRING": self.connection_string(),
        }

    def stored(self) -> list[str]:
        """Return the names of all blobs, ascending."""
        with self._client() as client:
            return sorted(client.list_blob_names())

    def _client(self) -> ContainerClient:
        return ContainerClient.from_connection_string(self.connection_string(), CONTAINER)

    def _listens(self) -> bool:
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self._port)) == 0
