"""Supervises one Alertmanager process for each tenant that has a configuration.

Separate processes isolate the tenants' silences, templates and receivers from each other.

No tenant can block another's reload, either.
"""

import secrets
import shutil
import socket
import subprocess
import time
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from ingest.adapters.alerting import alertmanager_records as records
from ingest.adapters.alerting.alertmanager_client import environment, request, write_config
from ingest.adapters.alerting.alertmanager_log import AlertmanagerLog
from ingest.alerting.alertmanager.config import CONFIG_FILE, InvalidConfigError
from ingest.alerting.alertmanager.deliveries import DeliveryFailure
from ingest.querier.types import UnavailableError
from ingest.storage.files.fs import escape_component

log = structlog.get_logger(__name__)

#: Delay before a tenant's failed start or reload is retried.
_PAUSE_SECONDS: Final = 5.0
_STOP_SECONDS: Final = 5.0
#: How often silences and the notification log are written to disk. A crash loses at most this interval.
_SAVED_EVERY: Final = "15s"


@dataclass(slots=True)
class _Running:
    process: subprocess.Popen[bytes]
    address: str
    log: AlertmanagerLog
    digest: str = ""  #: digest of the loaded configuration
    copied_ns: int = 0  #: modification time of the silences that the database has


class Alertmanagers:
    """Supervises the Alertmanager processes of all tenants.

    All methods must be called from a single thread that outlives the processes.
    """

    def __init__(self, command: Sequence[str], folder: Path, host: str, site_url: str, proxy_url: str) -> None:
        """Create the supervisor. `command` is the command line that starts Alertmanager.

        Each process listens on `host`, and its notifications link to `site_url`. They are sent through `proxy_url`,
        unless that is empty.
        """
        self._command = command
        self._folder = folder
        self._host = host
        self._site_url = site_url
        self._proxy_url = proxy_url
        self._running: dict[str, _Running] = {}
        self._paused: dict[str, float] = {}

    def adjust(self) -> None:
        """Start, reload and stop processes to match the database. Raises UnavailableError."""
        states = records.states()
        for tenant in self._running.keys() - states.keys():
            _stop([self._running.pop(tenant).process])
            shutil.rmtree(self._folder_of(tenant), ignore_errors=True)
        for tenant, state in states.items():
            if time.monotonic() >= self._paused.get(tenant, 0):
                try:
                    self._adjust(tenant, state)
                except (InvalidConfigError, OSError) as error:
                    log.error("alertmanager_failed", tenant=tenant, problem=str(error))
                    self._paused[tenant] = time.monotonic() + _PAUSE_SECONDS

    def failures(self) -> Mapping[str, Sequence[DeliveryFailure]]:
        """Return the integrations whose last notification failed, by tenant. Tenants without failures are omitted."""
        return {tenant: found for tenant, running in self._running.items() if (found := running.log.failures())}

    def stop(self) -> None:
        """Stop all processes. They save their silences on exit."""
        _stop([running.process for running in self._running.values()])
        with suppress(UnavailableError):
            for tenant in self._running:
                records.note_running(tenant, "", "")

    def _adjust(self, tenant: str, state: records.AlertmanagerState) -> None:
        running = self._running.get(tenant)
        if running is not None and running.process.poll() is not None:
            del self._running[tenant]
            records.note_running(tenant, "", "")
            raise OSError(f"the process ended with status {running.process.returncode}")
        if running is None:
            self._start(tenant)
        elif running.digest != state.digest:
            self._reload(tenant, running)
        elif (state.running, state.address) != (running.digest, running.address):
            records.note_running(tenant, running.digest, running.address)
        else:
            self._copy_silences(tenant, running)

    def _copy_silences(self, tenant: str, running: _Running) -> None:
        """Copy Alertmanager's snapshot to the database, which backups include."""
        path = self._silences_of(tenant)
        if path.exists() and (modified_ns := path.stat().st_mtime_ns) != running.copied_ns:
            records.save_silences(tenant, path.read_bytes())
            running.copied_ns = modified_ns

    def _restore_silences(self, tenant: str) -> None:
        path = self._silences_of(tenant)
        if not path.exists() and (snapshot := records.silences_of(tenant)):
            path.parent.mkdir(parents=True, exist_ok=True)
            draft = path.with_suffix(".draft")
            draft.write_bytes(snapshot)
            draft.replace(path)

    def _silences_of(self, tenant: str) -> Path:
        return self._folder_of(tenant) / "data" / "silences"

    def _start(self, tenant: str) -> None:
        folder, config = self._folder_of(tenant), records.config_of(tenant)
        if config is None:
            return
        write_config(config, folder / "config", self._proxy_url)
        self._restore_silences(tenant)
        # The secret prefix protects the API from other clients, especially from other tenants' webhooks.
        listen, prefix = _free_address(self._host), f"/{secrets.token_hex(16)}"
        options = {
            "config.file": folder / "config" / CONFIG_FILE,
            "storage.path": folder / "data",
            "data.maintenance-interval": _SAVED_EVERY,
            "web.listen-address": listen,
            "web.route-prefix": prefix,
            "web.external-url": self._site_url,
            "cluster.listen-address": "",
            "log.level": "debug",
            "log.format": "json",
        }
        command = [*self._command, *(f"--{name}={value}" for name, value in options.items())]
        process = subprocess.Popen(command, env=environment(folder), stdin=subprocess.DEVNULL, stderr=subprocess.PIPE)
        assert process.stderr is not None
        self._running[tenant] = _Running(process, f"http://{listen}{prefix}", AlertmanagerLog(tenant, process.stderr))
        log.info("alertmanager_started", tenant=tenant, pid=process.pid)

    def _reload(self, tenant: str, running: _Running) -> None:
        config = records.config_of(tenant)
        try:
            if config is None or request(running.address, "GET", "/-/ready").status != 200:
                return
            write_config(config, self._folder_of(tenant) / "config", self._proxy_url)
            running.log.reset()
            reply = request(running.address, "POST", "/-/reload")
        except UnavailableError:  # not listening yet
            return
        if reply.status != 200:
            raise InvalidConfigError(reply.body.decode(errors="replace").strip())
        running.digest = config.digest
        records.note_running(tenant, running.digest, running.address)

    def _folder_of(self, tenant: str) -> Path:
        return self._folder / "tenants" / escape_component(tenant)


def _free_address(host: str) -> str:
    """Return `host:port` with a port that is currently free. Raises OSError."""
    with socket.create_server((host, 0), family=socket.AF_INET6 if ":" in host else socket.AF_INET) as server:
        port = server.getsockname()[1]
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def _stop(processes: Sequence[subprocess.Popen[bytes]]) -> None:
    for process in processes:
        process.terminate()
    until = time.monotonic() + _STOP_SECONDS
    for process in processes:
        try:
            process.wait(max(0.0, until - time.monotonic()))
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
