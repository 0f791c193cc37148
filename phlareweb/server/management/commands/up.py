"""``phlareweb up``: runs and supervises all server processes on one machine, in the foreground."""

import fcntl
import json
import os
import shlex
import shutil
import socket
import sys
from argparse import ArgumentParser
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.management.base import BaseCommand, CommandError
from django.db import DatabaseError, OperationalError, connection
from django.db.migrations.executor import MigrationExecutor

from ingest.adapters.catalogue.identity_records import read_pairing
from ingest.adapters.catalogue.storage_format import is_upgrade_finished
from ingest.adapters.catalogue.storages_bucket import blocks_bucket
from ingest.adapters.cluster.roster_records import OrmRosterArchive
from ingest.adapters.db.database_version import reject_newer_database
from ingest.adapters.db.startup_queries import is_recorded_as_on
from ingest.ingester.ingester_lock import check_directory
from ingest.ingester.replica_files import ReplicaFiles
from ingest.jit import compilation, kernel_cache
from ingest.management.typed_options import whole_number
from ingest.operations.identity import RESTORE_MARK
from ingest.storage.files.errors import NewerFormatError, StorageError
from phlareweb.host.data_dir import admin_token_path, redis_socket
from phlareweb.server.config.checks import TAG
from phlareweb.server.config.data_folders import close_data_folders
from phlareweb.server.config.env import Environment
from phlareweb.server.config.logs import logging_config
from phlareweb.server.config.multitenancy import MULTITENANCY_VARIABLE, is_switched_off
from phlareweb.server.host import disk_reserve, server_settings
from phlareweb.server.up import probes, redis_server
from phlareweb.server.up.plan import Launch, Options, ring_environment
from phlareweb.server.up.supervision import supervise_lightly
from phlareweb.server.web.access_start import HOW_TO_GET_IN, access_for
from phlareweb.server.web.static_files import is_collected
from ring.core.findings import Severity, placement_findings, zones_given_up
from ring.core.replication import RingRules
from ring.core.roster import NO_ROSTER
from ring.errors import RingStoreError

MAX_INGESTERS = 64
MAX_PORT = 65_535
_ACCESS_VARIABLE = "PHLARE_ACCESS_ENABLED"


class Command(BaseCommand):
    """Starts and supervises Redis, the web server, the ingesters, the worker and the scheduler."""

    help = "Start everything on this machine and keep it running until Ctrl-C."
    #: Our checks run in handle(), once the data directory is set. The others would import the whole web application.
    requires_system_checks: list[str] = []
    #: Runs the server once the checks have passed, and returns the exit code.
    supervise: Callable[[Launch], int] = staticmethod(supervise_lightly)

    def add_arguments(self, parser: ArgumentParser) -> None:
        parser.add_argument("--bind", default=settings.BIND, help="address to listen on (default: %(default)s)")
        parser.add_argument("--port", type=whole_number, default=4040, help="port to listen on (default: %(default)s)")
        parser.add_argument(
            "--grpc-port", type=whole_number, help="port for gRPC, 0 for none (default: PHLARE_GRPC_PORT or 4317)"
        )
        parser.add_argument(
            "--data-dir", type=Path, help="data directory (default: PHLARE_DATA_DIR, which is data/ in a checkout)"
        )
        parser.add_argument(
            "--ingesters", type=whole_number, default=3, help="number of ingesters (default: %(default)s)"
        )
        parser.add_argument(
            "--zones", type=whole_number, default=3, help="number of zones to spread the ingesters over (default: 3)"
        )
        parser.add_argument(
            "--replication-factor",
            type=whole_number,
            help="replicas of every profile (default: 3, or the number of ingesters if that is smaller)",
        )
        parser.add_argument(
            "--web-workers", type=whole_number, default=2, help="web server processes (default: %(default)s)"
        )
        parser.add_argument(
            "--profile-self",
            action="store_true",
            help="also profile the server's own processes, as services named phlareweb-*",
        )

        parser.add_argument(
            "--reload", action="store_true", help="restart the processes gracefully when a source file changes"
        )

    def handle(self, *_args: Any, **arguments: Any) -> None:
        if arguments["data_dir"] is not None:
            _restart_on(arguments["data_dir"].expanduser().absolute())
        _restart_for_small_shards(_replication_factor(arguments))
        self.check(tags=[TAG])
        disk_reserve.release_if_full(settings.DATA_DIR)
        if (settings.DATA_DIR / RESTORE_MARK).exists():
            raise CommandError(f"A restore into {settings.DATA_DIR} has not finished. Run `phlareweb restore` again.")
        if (why := _why_database_is_damaged()) is not None:
            raise CommandError(why)
        _reject_newer_data()
        options = _options(arguments)
        self._settle_access(options)
        self._settle_multitenancy()
        for sentence in _placement_warnings(options):
            self.stdout.write(f"Note: {sentence}")
        is_first_start = not (options.run_dir / "up.lock").exists()
        with _lock(options.run_dir) as lock:
            if (why := _why_not_free(options.bind, options.port)) is not None:
                raise CommandError(
                    f"Cannot listen on {options.bind}, port {options.port}: {why}. Choose another with --port."
                )
            if options.grpc_port and (why := _why_not_free(options.bind, options.grpc_port)) is not None:
                self.stdout.write(
                    f"Note: gRPC is not served, because port {options.grpc_port} is not available: {why}. "
                    "Choose another with --grpc-port."
                )
                options = replace(options, grpc_port=0)
            if (
                not settings.REDIS_IS_EMBEDDED
                and (why := probes.why_redis_is_unavailable(settings.REDIS_URL)) is not None
            ):
                self.stdout.write(
                    f"Note: Redis (PHLARE_REDIS_URL) is not available: {why}. Pushes and queries return 503 "
                    "until Redis is available. Every process reconnects automatically."
                )
            _prepare_folders(options)
            server_settings.record(options.data_dir, {**os.environ, **ring_environment(options)})
            disk_reserve.create(options.data_dir)
            if is_first_start and settings.ADMIN_TOKEN_IS_KEPT:
                self.stdout.write(f"The admin token is in {admin_token_path(options.data_dir)}")
            if kernel_cache.missing(compilation.first_kernel_modules()):
                self.stdout.write(f"Compiling for this version, once; {options.url} will show the progress.")
            else:
                self.stdout.write(f"Starting, with the data in {options.data_dir}")
            self.stdout.flush()
            log = options.run_dir / "up.log" if _is_calm(arguments["verbosity"]) else None
            connection.close()
            code = self.supervise(Launch(options, arguments["reload"], log, lock))
        if code:
            sys.exit(code)

    def _settle_access(self, options: Options) -> None:
        """Decide whether access control is on, and tell the operator what they have not chosen themselves."""
        configured = settings.ACCESS_ENABLED
        is_enabled = (configured is None and _was_on_at_last_start(_ACCESS_VARIABLE)) or access_for(
            configured, [options.bind]
        )
        if is_enabled and configured is None:
            os.environ[_ACCESS_VARIABLE] = "1"
            self.stdout.write(f"Access control is on, until you set {_ACCESS_VARIABLE}=0. {HOW_TO_GET_IN}")
        elif is_enabled is False:
            self.stdout.write("Access control is off: every client that reaches the port can read and change all data.")

    def _settle_multitenancy(self) -> None:
        """Pass multi-tenancy on to the processes if it was on, and the operator has not chosen anew."""
        if settings.INGEST.multitenancy_enabled or is_switched_off():
            return
        if _was_on_at_last_start(MULTITENANCY_VARIABLE) or is_recorded_as_on("is_multitenant"):
            os.environ[MULTITENANCY_VARIABLE] = "1"
            self.stdout.write(f"Multi-tenancy is on, until you set {MULTITENANCY_VARIABLE}=0.")


def _was_on_at_last_start(variable: str) -> bool:
    """Read the last start's variables, which also know this if the database is unavailable, lost or not migrated."""
    try:
        return bool(Environment(server_settings.unset_in({}, settings.DATA_DIR)).env_switch(variable))
    except OSError, ValueError:  # this start replaces the file
        return False


def _restart_on(data_dir: Path) -> None:
    """Re-execute this command with ``data_dir`` as its data directory, unless that is already the configured directory.

    Re-executing is necessary because settings are read only at startup.
    """
    if data_dir != settings.DATA_DIR:
        os.environ["PHLARE_DATA_DIR"] = str(data_dir)
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def _replication_factor(arguments: dict[str, Any]) -> int:
    return arguments["replication_factor"] or min(3, arguments["ingesters"])


def _restart_for_small_shards(factor: int) -> None:
    """Re-execute this command if the settings reject a shard size only because they assume more replicas."""
    if 0 < factor <= settings.LIMITS.ingestion_tenant_shard_size < settings.RING.replication_factor:
        os.environ["PHLARE_REPLICATION_FACTOR"] = str(factor)
        os.execv(sys.executable, [sys.executable, *sys.orig_argv[1:]])


def _kernels_are_missing() -> bool:
    """Return whether any kernels need compiling. If no cache folder is writable, kernels are cached in the data
    directory.
    """
    if kernel_cache.root() is None:
        os.environ["NUMBA_CACHE_DIR"] = str(settings.DATA_DIR / "run" / "kernels")
        kernel_cache.root.cache_clear()
    return bool(kernel_cache.missing(kernel_cache.kernel_modules()))


def _options(arguments: dict[str, Any]) -> Options:
    """Validate the arguments and build the options. Raises ``CommandError`` for invalid values."""
    ingesters, zones, workers = arguments["ingesters"], arguments["zones"], arguments["web_workers"]
    factor = _replication_factor(arguments)
    if not 1 <= ingesters <= MAX_INGESTERS:
        raise CommandError(f"--ingesters must be from 1 to {MAX_INGESTERS}.")
    if not 1 <= arguments["port"] <= MAX_PORT:
        raise CommandError(f"--port must be from 1 to {MAX_PORT}.")
    if not 0 <= (arguments["grpc_port"] or 0) <= MAX_PORT:
        raise CommandError(f"--grpc-port must be from 0 to {MAX_PORT}; 0 serves no gRPC.")
    if not 1 <= zones <= 26:
        raise CommandError("--zones must be from 1 to 26.")
    if factor < 1:
        raise CommandError("--replication-factor must be at least 1.")
    if workers < 1:
        raise CommandError("--web-workers must be at least 1.")
    if (program := settings.INGEST.alertmanager_program) and shutil.which(program) is None:
        raise CommandError(f"PHLARE_ALERTMANAGER_PROGRAM: there is no program {program}.")
    return Options(
        data_dir=settings.DATA_DIR,
        bind=arguments["bind"],
        port=arguments["port"],
        grpc_port=settings.GRPC_PORT if arguments["grpc_port"] is None else arguments["grpc_port"],
        ingesters=ingesters,
        zones=zones,
        replication_factor=factor,
        web_workers=workers,
        leave_timeout_seconds=settings.INGEST.leave_timeout_seconds + settings.RING.final_sleep_seconds,
        redis_command=_redis_command(settings.DATA_DIR) if settings.REDIS_IS_EMBEDDED else None,
        # A forked process would run the preloaded code, not the changed source.
        can_fork=sys.platform == "linux" and not arguments["reload"],
        profiles_itself=arguments["profile_self"],
        runs_alertmanagers=bool(program),
        left_over=_left_over_ingesters(ingesters),
        must_migrate=_must_migrate(),
        must_compile=_kernels_are_missing(),
        must_collect=not (settings.DEBUG or is_collected()),
    )


def _left_over_ingesters(ingesters: int) -> tuple[str, ...]:
    """Return the ingesters with higher numbers that have a folder here, unless all have left the roster."""
    names = (f"ingester-{number}" for number in range(ingesters, MAX_INGESTERS))
    disks = {name: disk for name in names if (disk := ReplicaFiles(settings.DATA_DIR / "ingesters" / name)).has_wal()}
    archived = NO_ROSTER
    with suppress(RingStoreError):  # a restored database may have members that left later
        archived = OrmRosterArchive(settings.RING.name).load() if disks else NO_ROSTER
    if all(disk.has_left() and name not in archived.members for name, disk in disks.items()):
        return ()
    return tuple(sorted(disks, key=lambda name: disks[name].has_left()))  # an old copy of the roster may restore these


def _placement_warnings(options: Options) -> list[str]:
    """Return warnings about reduced fault tolerance. Raises ``CommandError`` if no push could succeed."""
    rules = RingRules(options.replication_factor, options.is_zone_aware)
    findings = placement_findings(rules, [options.zone_of(number) for number in range(options.ingesters)])
    if not options.is_zone_aware:
        findings.append(zones_given_up(options.replication_factor, options.zones))
    for finding in findings:
        if finding.weight is Severity.IMPOSSIBLE:
            raise CommandError(finding.sentence)
    return [finding.sentence for finding in findings]


def _why_database_is_damaged() -> str | None:
    """Check the SQLite file. Return a message with recovery instructions if it is corrupt, else None."""
    if connection.vendor != "sqlite":
        return None
    try:
        with connection.cursor() as cursor:
            [found] = cursor.execute("PRAGMA quick_check(1)").fetchone()
    except OperationalError:  # locked or cannot be opened; a later step reports that
        return None
    except DatabaseError as error:
        found = str(error)
    if found == "ok":
        return None
    file = Path(connection.settings_dict["NAME"])
    aside = shlex.quote(str(file.with_name("damaged-database")))
    return (
        f"The database {file} is damaged: {found}.\n"
        "With a backup, run `phlareweb restore --database-only BACKUP` and start again.\n"
        f"Without one, set it aside: mkdir {aside} && mv {shlex.quote(str(file))}* {aside}\n"
        "The next start then finds all profiles and deletions again, but no tenants' settings, users, tokens or rules."
    )


def _reject_newer_data() -> None:
    """Exit if the database or an ingester's directory needs a later release. Each process would also find out."""
    reject_newer_database()
    try:
        for directory in settings.DATA_DIR.glob("ingesters/*/"):
            check_directory(directory, settings.VERSION)
    except NewerFormatError as error:
        raise CommandError(str(error)) from error


def _must_migrate() -> bool:
    """Return whether ``migrate`` must run.

    Migration is needed if the database's schema is older than the code, or if the database's content is older than the
    bucket. The result is also True if the database is unavailable, so that ``migrate`` reports the error. An object
    store is not checked here but later by a worker, so that startup neither waits for it nor imports its client.
    """
    try:
        executor = MigrationExecutor(connection)
        if executor.migration_plan(executor.loader.graph.leaf_nodes()):
            return True
        if settings.REDIS_IS_EMBEDDED and not is_upgrade_finished():
            return True
        return settings.BUCKET_IS_LOCAL and read_pairing(blocks_bucket()).is_behind
    except DatabaseError, StorageError:
        return True
    finally:
        connection.close()


def _redis_command(data_dir: Path) -> tuple[str, ...]:
    program = redis_server.find_server()
    if program is None:
        raise CommandError(
            "No Redis: install the requirements (they include a Redis server), install redis-server, or set "
            "PHLARE_REDIS_URL."
        )
    work_dir = data_dir / "redis"
    command = redis_server.server_command(program, redis_socket(data_dir), work_dir, settings.REDIS_MAX_MEMORY_BYTES)
    return tuple(command)


@contextmanager
def _lock(run_dir: Path) -> Iterator[int]:
    """Lock the data directory, and yield the lock's file descriptor. The kernel releases it even after a crash."""
    run_dir.mkdir(parents=True, exist_ok=True)
    with open(run_dir / "up.lock", "a+", encoding="ascii") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError:
            file.seek(0)
            holder = file.read().strip() or "unknown"
            raise CommandError(
                f"Another up (process {holder}) runs on the data directory {run_dir.parent}; start this "
                "server with a different --data-dir and --port."
            ) from None
        file.truncate(0)
        file.write(f"{os.getpid()}\n")
        file.flush()
        yield file.fileno()


def _why_not_free(bind: str, port: int) -> str | None:
    """Return the reason why a port cannot be bound, or None if the port is free.

    Web processes bind the gRPC port in shared mode, so binding does not fail if another ``up`` already uses the port.
    Only this check before startup detects such a conflict.
    """
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(bind, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
    except (OSError, OverflowError) as error:
        return str(error)
    return None


def _prepare_folders(options: Options) -> None:
    """Create the folders that the processes need. Delete old metric files, so that their values are not
    counted again.
    """
    close_data_folders()
    shutil.rmtree(options.metrics_dir, ignore_errors=True)
    for folder in (options.metrics_dir, options.data_dir / "redis", redis_socket(options.data_dir).parent):
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    socket_folder = redis_socket(options.data_dir).parent
    # A long data directory puts the socket into the shared temporary directory, under a name that anyone can predict.
    if not socket_folder.is_relative_to(options.data_dir) and socket_folder.lstat().st_uid != os.geteuid():
        raise CommandError(f"{socket_folder} belongs to another user. Set TMPDIR, or use a shorter --data-dir.")
    redis_socket(options.data_dir).unlink(missing_ok=True)
    config = logging_config(settings.LOG_FORMAT, settings.LOG_LEVEL)
    options.web_log_config.write_text(json.dumps(config), encoding="utf-8")


def _is_calm(verbosity: int) -> bool:
    """Return whether to hide routine log lines: on a terminal, unless the operator has asked for logs."""
    wants_logs = verbosity > 1 or any(map(os.environ.get, ("PHLARE_LOG_LEVEL", "PHLARE_LOG_FORMAT")))
    return sys.stdout.isatty() and not wants_logs
