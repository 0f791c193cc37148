"""Runs a management command with the data directory and settings of the appropriate server."""

import atexit
import gc
import io
import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from glob import iglob
from pathlib import Path

from phlareweb.host import local_servers
from phlareweb.host.data_dir import default_data_dir
from phlareweb.host.home import HOME, IS_INSTALLED
from phlareweb.host.local_servers import LocalServer
from phlareweb.host.user_folders import user_cache_folder
from phlareweb.server.host import disk_reserve, server_process, server_settings, service_settings
from phlareweb.server.launcher.command_list import help_text
from phlareweb.server.up.forks import start_ahead

#: Commands that read or change an existing server's data.
ON_DATA = frozenset(
    {
        "backup", "catalogue", "compaction", "deletions", "flush", "queues", "retention", "ring", "rules", "tenant",
        "tokens", "verify", "changepassword", "clearsessions", "createsuperuser", "dbshell", "dumpdata", "loaddata",
        "shell", "import_metrics", "installation",
    }
)  # fmt: skip
#: Commands that use the recorded settings of their data directory, but never select a running server.
_ON_NAMED_DATA = frozenset({"migrate", "restore"})
#: Commands that still run if the database needs a later release, because they are the way back.
_ON_ANY_VERSION = frozenset({"dbshell", "restore"})
#: Options that only print information about a command.
_INFO_OPTIONS = frozenset({"-h", "--help", "--version"})
#: A command's imports create half a million lasting objects, which the default threshold would traverse many times.
_COLLECTION_THRESHOLD = 100_000


def run(argv: Sequence[str]) -> None:
    """Run the management command in ``argv``."""
    if list(argv[1:]) in ([], ["help"], ["--help"], ["-h"]):
        print(help_text())
        return
    server_process.create_files_privately()
    if isinstance(sys.stdout, io.TextIOWrapper) and sys.stdout.encoding.lower() != "utf-8":
        sys.stdout.reconfigure(errors="backslashreplace")  # names of users, tokens and rules may have any character
    if not IS_INSTALLED and not os.environ.get("NUMBA_CACHE_DIR"):
        share_kernels(HOME, user_cache_folder() / "kernels")
    if argv[1:2] == ["up"]:
        start_ahead()
    if argv[1:2] and argv[1] in ON_DATA - {"shell"}:  # a user's code may leave its open files to the collector
        gc.set_threshold(_COLLECTION_THRESHOLD)
        atexit.register(gc.freeze)  # otherwise the exit traverses them several times more
    if argv[1:2] and argv[1] in ON_DATA and _INFO_OPTIONS.isdisjoint(argv):
        servers = [server for server in local_servers.running() if server.home == str(HOME)]
        chosen = choose(servers, default_data_dir(), os.environ)
        if isinstance(chosen, str):
            sys.exit(chosen)
        if chosen is not None:
            _share_settings(chosen)
    if argv[1:2] and argv[1] in ON_DATA | _ON_NAMED_DATA and _INFO_OPTIONS.isdisjoint(argv):
        _load_service_settings()
        _load_recorded_settings()
        _warn_of_unused_installation(argv)
        disk_reserve.release_if_full(_data_dir())
        if os.environ.get("PHLARE_ROLE"):
            _remove_statement_timeouts()
        if argv[1] not in _ON_ANY_VERSION:
            from ingest.adapters.db.database_version import reject_newer_database
            from phlareweb.server.config.multitenancy import keep_multitenancy

            reject_newer_database()
            keep_multitenancy()
    # Announce compilation before Django loads, so that a web process that starts concurrently does not compile too.
    is_compiler = argv[1:2] == ["compile_kernels"]
    from ingest.jit.compilation import announced

    with announced() if is_compiler else nullcontext():
        # Imported lazily, because the import takes 0.2 s.
        from django.core.management import execute_from_command_line

        execute_from_command_line(list(argv))


def share_kernels(checkout: Path, cache: Path) -> None:
    """Create the checkout's kernel cache folder as a symlink to ``cache``, unless that folder already exists.

    A symlink is used because it also takes effect in tests and scripts, which load kernels without calling this
    function.
    """
    link = checkout / "ingest" / "jit" / "__pycache__" / "kernels"
    if not os.path.lexists(link):
        with suppress(OSError):  # fall back to the default cache location
            cache.mkdir(parents=True, exist_ok=True)
            link.parent.mkdir(exist_ok=True)
            link.symlink_to(cache)


def _share_settings(server: LocalServer) -> None:
    """Adopt the data directory and settings of ``server``. Variables that are already set take precedence."""
    if not os.environ.get("PHLARE_DATA_DIR") and server.data_dir != str(default_data_dir()):
        os.environ["PHLARE_DATA_DIR"] = server.data_dir
        print(f"Using the data of {server.url}, in {server.data_dir}", file=sys.stderr)
    for name, value in server.variables.items():
        os.environ.setdefault(name, value)


def _data_dir() -> Path:
    return Path(os.environ.get("PHLARE_DATA_DIR", "").strip() or default_data_dir()).expanduser()


def _has_had_server(data_dir: Path) -> bool:
    """Return whether a server has run on a data directory, or its blocks have been restored there."""
    has_blocks = next(iglob("bucket/*/0*", root_dir=data_dir), None) is not None
    return has_blocks or any(os.path.exists(data_dir / name) for name in ("run/up.lock", "ingesters"))


def _load_service_settings() -> None:
    """On a host with the systemd units, work on their installation unless another one is named or in use."""
    folder, is_named = service_settings.FOLDER, any(map(os.environ.get, ("PHLARE_DATA_DIR", "PHLARE_DATABASE_URL")))
    if is_named or not service_settings.are_installed(folder):
        return
    if _has_had_server(default_data_dir()):
        print(f"Using the data of `up` in {default_data_dir()}, not the settings in {folder}", file=sys.stderr)
        return
    try:
        variables = service_settings.read_variables(folder)
    except OSError as error:
        sys.exit(
            f"The server's settings in {error.filename} cannot be read: {error.strerror}. Run the command with sudo, "
            "or set PHLARE_DATA_DIR to work on another installation."
        )
    for name, value in variables.items():
        os.environ.setdefault(name, value)
    service_settings.become_service_user()
    print(f"Using the settings in {folder}", file=sys.stderr)


def _warn_of_unused_installation(argv: Sequence[str]) -> None:
    """Say so if a command falls back on a SQLite file that no server has used. Its variables are probably missing."""
    if argv[1] != "restore" and not os.environ.get("PHLARE_DATABASE_URL") and not _has_had_server(_data_dir()):
        print(
            f"Note: using SQLite in {_data_dir()}, where no server has run yet. If you mean an existing installation, "
            "set its PHLARE_DATA_DIR, or its PHLARE_DATABASE_URL and other variables.",
            file=sys.stderr,
        )


def _remove_statement_timeouts() -> None:
    """A command in a server's container inherits its role, but a migration or a backup may take any time."""
    from django.conf import settings

    settings.DATABASES["default"]["STATEMENT_TIMEOUTS"] = {}


def _load_recorded_settings() -> None:
    """Load the environment variables with which ``up`` last ran on the data directory.

    Variables that are already set take precedence.
    """
    data_dir = _data_dir()
    try:
        os.environ.update(server_settings.unset_in(os.environ, data_dir))
    except (OSError, ValueError) as error:
        sys.exit(
            f"The server's settings in {data_dir / server_settings.FILE_NAME} cannot be read: {error}. Run "
            "the command as the server's user, or start the server, which rewrites the file."
        )


def choose(servers: Sequence[LocalServer], default: Path, variables: Mapping[str, str]) -> LocalServer | str | None:
    """Return the running server that a command applies to.

    Returns an error message if the choice is ambiguous, and None if no server runs on the requested data directory.
    """
    if data_dir := variables.get("PHLARE_DATA_DIR"):
        return _on(Path(data_dir).expanduser().absolute(), servers)
    if (url := variables.get("PHLARE_URL")) and (requested := local_servers.at(url, servers)) is not None:
        return requested
    if (usual := _on(default, servers)) is not None or len(servers) <= 1:
        return usual or next(iter(servers), None)
    listed = "\n".join(f"  PHLARE_DATA_DIR={server.data_dir}  # {server.url}" for server in servers)
    return f"Several servers run here. Select a server by setting one of these variables:\n{listed}"


def _on(data_dir: Path, servers: Sequence[LocalServer]) -> LocalServer | None:
    return next((server for server in servers if server.data_dir == str(data_dir)), None)
