"""Defines the processes that ``up`` runs: their commands, environments, probes, and start and stop order."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from pathlib import Path

from phlareweb.server.host.server_process import LIBRARY_SETTINGS, READ_AT_EXEC
from phlareweb.server.up.forks import FORK_SERVER
from phlareweb.server.up.machine import Rules

#: Start stages. Migration, compilation, static files and Redis are independent and come first; the web server does not
#: wait for compilation. Periodic work and bucket reads start last, so that they do not delay accepting pushes.
_STAGE_PREPARE, _STAGE_PAGES, _STAGE_STORE, _STAGE_PERIODIC = range(4)
#: Stop stages. Pushes stop first, then periodic work and block work. Redis must run until ingesters have left the ring.
_STOP_WEB, _STOP_BEAT, _STOP_WORKER, _STOP_INGESTERS, _STOP_REDIS = range(5)

#: Three seconds more than ``KILL_SECONDS`` in :mod:`phlareweb.web_main`.
WEB_STOP_SECONDS = 15.0
WORKER_STOP_SECONDS = 30.0
#: Added to an ingester's flush timeout, for finishing its tasks and leaving the ring.
INGESTER_STOP_MARGIN_SECONDS = 15.0


class Probe(StrEnum):
    """The kind of readiness check for a process."""

    RUNS = "runs"
    STARTED = "started"  #: for a task that the other processes do not wait for
    REDIS = "redis"
    WEB = "web"
    FORKS = "forks"
    KERNELS = "kernels"


@dataclass(frozen=True, slots=True)
class Options:
    """The command-line options and settings that the supervisor needs."""

    data_dir: Path
    bind: str
    port: int
    grpc_port: int  #: 0 disables gRPC
    ingesters: int
    zones: int
    replication_factor: int
    web_workers: int
    leave_timeout_seconds: float  #: including the final sleep
    #: The command for the embedded Redis, or None if an external one is configured.
    redis_command: tuple[str, ...] | None
    #: Whether migration, kernel compilation and static file collection are needed. The supervisor checks this itself,
    #: because a separate process would take seconds to find out.
    must_migrate: bool = True
    must_compile: bool = True
    must_collect: bool = True
    #: Whether Python processes are forked from the fork server.
    can_fork: bool = False
    #: Whether every process runs ``phlareweb.agent`` and pushes its profiles to this server.
    profiles_itself: bool = False
    #: Whether tenants may have Alertmanagers.
    runs_alertmanagers: bool = False
    #: Ingesters of an earlier start with more of them, which may have data to upload.
    left_over: tuple[str, ...] = ()

    @property
    def is_zone_aware(self) -> bool:
        """Whether replicas are placed in different zones. This requires at least as many zones as replicas."""
        return self.zones >= self.replication_factor

    def zone_of(self, number: int) -> str:
        """Return the zone of an ingester."""
        return f"zone-{chr(ord('a') + number % self.zones)}"

    @property
    def metrics_dir(self) -> Path:
        """The folder for the per-process metric files that ``/metrics`` aggregates. It is cleared at each start."""
        return self.data_dir / "metrics"

    @property
    def run_dir(self) -> Path:
        """The folder for the lock file and other runtime files."""
        return self.data_dir / "run"

    @property
    def web_log_config(self) -> Path:
        """The web server's logging configuration."""
        return self.run_dir / "logging.json"

    @property
    def url(self) -> str:
        """The URL to open in a browser."""
        host = {"0.0.0.0": "127.0.0.1", "::": "::1"}.get(self.bind, self.bind)
        return f"http://[{host}]:{self.port}" if ":" in host else f"http://{host}:{self.port}"


@dataclass(frozen=True, slots=True)
class Process:
    """One process of the plan."""

    rules: Rules
    command: tuple[str, ...]
    probe: Probe = Probe.RUNS
    #: Environment variables in addition to the shared ones.
    environment: Mapping[str, str] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Launch:
    """What the checks of ``up`` have decided."""

    options: Options
    reloads: bool
    log: Path | None  #: if set, routine lines go only to this file
    lock: int  #: the file descriptor that has the lock on the data directory


def plan(options: Options) -> list[Process]:
    """Return the processes to run, in display order."""
    # With the embedded Redis, the installation has no other processes that could still run an earlier version.
    finish = ["--finish-upgrade"] if options.redis_command else []
    processes = [
        *([_fork_server()] if options.can_fork else []),
        *([_task("migrate", "migrate", "--verbosity", "0", "--skip-checks", *finish)] if options.must_migrate else []),
        *([_kernels()] if options.must_compile else []),
        *([_task("static", "collect_static")] if options.must_collect else []),
        _web(options),
        *(_ingester(number, options) for number in range(options.ingesters)),
        *([_retirement(options.left_over)] if options.left_over else []),
        # Only a worker can read what the left-over ingesters upload.
        _worker(_STAGE_STORE if options.left_over else _STAGE_PERIODIC),
        _beat(),
        *([_alertmanagers()] if options.runs_alertmanagers else []),
    ]
    if options.profiles_itself:
        processes = [_profiled(process, options) for process in processes]
    return [_redis(options.redis_command), *processes] if options.redis_command else processes


def _profiled(process: Process, options: Options) -> Process:
    role = process.environment.get("PHLARE_ROLE")
    if role is None:
        return process
    profiled = {
        "PHLARE_AGENT_URL": options.url,
        "PHLARE_AGENT_APPLICATION": f"phlareweb-{role}",
        # Do not wait for a first request: pushes bypass the middleware, and idle ingesters should be profiled too.
        "PHLARE_AGENT_START": "at-once",
    }
    return replace(process, environment={**process.environment, **profiled})


def ring_environment(options: Options) -> dict[str, str]:
    """Return the ring settings that every reader of the ring needs, including commands."""
    return {
        "PHLARE_REPLICATION_FACTOR": str(options.replication_factor),
        "PHLARE_RING_ZONE_AWARENESS_ENABLED": str(int(options.is_zone_aware)),
    }


def shared_environment(options: Options) -> dict[str, str]:
    """Return the variables that every process gets."""
    return {
        "DJANGO_SETTINGS_MODULE": "phlareweb.settings",
        "PHLARE_DATA_DIR": str(options.data_dir),
        "PHLARE_BIND": options.bind,
        **ring_environment(options),
        "PROMETHEUS_MULTIPROC_DIR": str(options.metrics_dir),
        # The web server exports the metrics of all processes. Static files are not shared, because ``up`` runs only one
        # version of the web server.
        "PHLARE_METRICS_PORT": "0",
        "PHLARE_STATIC_SHARING_ENABLED": "0",
        **READ_AT_EXEC,
    }


def _task(name: str, *arguments: str) -> Process:
    rules = Rules(name, start_stage=_STAGE_PREPARE, stop_stage=_STOP_WEB, is_task=True)
    return Process(rules, (sys.executable, "manage.py", *arguments))


def _fork_server() -> Process:
    rules = Rules("fork-server", _STAGE_PREPARE, _STOP_WEB)
    return Process(rules, FORK_SERVER, Probe.FORKS, LIBRARY_SETTINGS)


def _kernels() -> Process:
    """Define the process that compiles the Numba kernels.

    The process counts as ready once the kernels needed for pushes and flame graphs are compiled. It then compiles the
    remaining kernels in the background.
    """
    rules = Rules("kernels", _STAGE_PREPARE, _STOP_WEB, is_task=True, overlaps_stages=1)
    return Process(rules, (sys.executable, "manage.py", "compile_kernels", "--background"), Probe.KERNELS)


def _redis(command: tuple[str, ...]) -> Process:
    return Process(Rules("redis", _STAGE_PREPARE, _STOP_REDIS), command, Probe.REDIS)


def _web(options: Options) -> Process:
    command = [sys.executable, "-m", "phlareweb.web_main", "--host", options.bind, "--port", str(options.port)]
    command += ["--workers", str(options.web_workers), "--log-config", str(options.web_log_config)]
    environment = {
        "PHLARE_ROLE": "web",
        "PHLARE_GRPC_BIND": options.bind,
        "PHLARE_GRPC_PORT": str(options.grpc_port),
    }
    # The web server is ready only after the ingesters have joined the ring, so their stage must not wait for it.
    rules = Rules(
        "web", _STAGE_PAGES, _STOP_WEB, is_reloaded=True, stop_timeout_seconds=WEB_STOP_SECONDS, overlaps_stages=1
    )
    return Process(rules, tuple(command), Probe.WEB, environment)


def _celery(*arguments: str) -> tuple[str, ...]:
    return (sys.executable, "-m", "phlareweb.celery_main", *arguments)


def _celery_worker(name: str, queues: str, *pool: str) -> tuple[str, ...]:
    """Return a Celery worker command. Gossip, mingle and heartbeats are disabled because nothing uses them."""
    quiet = ("--without-gossip", "--without-mingle", "--without-heartbeat")
    return _celery("worker", "-n", f"{name}@%h", "-Q", queues, *pool, *quiet)


def _ingester(number: int, options: Options) -> Process:
    """Define an ingester process.

    It uses Celery's solo pool, because all heads must be in the memory of one process.
    """
    name = f"ingester-{number}"
    timeout = options.leave_timeout_seconds + INGESTER_STOP_MARGIN_SECONDS
    return Process(
        Rules(name, _STAGE_STORE, _STOP_INGESTERS, is_reloaded=True, stop_timeout_seconds=timeout),
        _celery_worker(name, f"ingester.{name},ingester.{name}.read", "-P", "solo"),
        environment={"PHLARE_ROLE": "ingester", "PHLARE_INSTANCE_ID": name, "PHLARE_ZONE": options.zone_of(number)},
    )


def _retirement(names: tuple[str, ...]) -> Process:
    rules = Rules("retire", _STAGE_STORE, _STOP_INGESTERS, is_task=True)
    return Process(rules, (sys.executable, "manage.py", "ring", "retire", *names), Probe.STARTED)


def _worker(start_stage: int) -> Process:
    rules = Rules("worker", start_stage, _STOP_WORKER, is_reloaded=True, stop_timeout_seconds=WORKER_STOP_SECONDS)
    command = _celery_worker("worker", "phlare.general,phlare.blocks", "-P", "threads", "-c", "2")
    return Process(rules, command, environment={"PHLARE_ROLE": "worker"})


def _alertmanagers() -> Process:
    rules = Rules("alertmanagers", _STAGE_PERIODIC, _STOP_INGESTERS)
    return Process(rules, (sys.executable, "manage.py", "alertmanagers"))


def _beat() -> Process:
    command = _celery("beat", "--pidfile=")
    return Process(
        Rules("beat", _STAGE_PERIODIC, _STOP_BEAT, is_reloaded=True), command, environment={"PHLARE_ROLE": "beat"}
    )
