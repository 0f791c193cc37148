"""Running a management command, on the data of the server it is meant for."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import nullcontext, suppress
from importlib import import_module
from pathlib import Path

from phlareweb import local_servers, server_settings
from phlareweb.data_dir import default_data_dir
from phlareweb.home import HOME, IS_INSTALLED
from phlareweb.local_servers import LocalServer
from phlareweb.up.forks import start_ahead
from phlareweb.user_folders import user_cache_folder

#: Commands that look at the data of a server, or change it. All others have none, or make it.
ON_DATA = frozenset(
    {
        "backup", "catalogue", "compaction", "deletions", "flush", "queues", "retention", "ring", "rules", "tenant",
        "tokens", "verify", "changepassword", "clearsessions", "createsuperuser", "dbshell", "dumpdata", "loaddata",
        "shell", "import_metrics", "installation",
    }
)  # fmt: skip
#: Commands that never choose a running server, but use the settings of the data directory that they are given.
_ON_NAMED_DATA = frozenset({"migrate", "restore"})
#: Options with which a command says something about itself and does nothing.
_ABOUT_ITSELF = frozenset({"-h", "--help", "--version"})


def run(argv: Sequence[str]) -> None:
    """Run the command that ``argv`` names after the program."""
    if IS_INSTALLED:
        # Beside the code, compiled kernels would outlive the installation, or could not be written.
        os.environ.setdefault("NUMBA_CACHE_DIR", str(user_cache_folder() / "kernels"))
    elif not os.environ.get("NUMBA_CACHE_DIR"):
        share_kernels(HOME, user_cache_folder() / "kernels")
    if argv[1:2] == ["up"]:
        start_ahead()
    if argv[1:2] and argv[1] in ON_DATA and _ABOUT_ITSELF.isdisjoint(argv):
        servers = [server for server in local_servers.running() if server.home == str(HOME)]
        chosen = choose(servers, default_data_dir(), os.environ)
        if isinstance(chosen, str):
            sys.exit(chosen)
        if chosen is not None:
            _share_settings(chosen)
    if argv[1:2] and argv[1] in ON_DATA | _ON_NAMED_DATA and _ABOUT_ITSELF.isdisjoint(argv):
        _load_recorded_settings()
    # Before Django loads: a web process that starts at the same time has to find that it is not the one to compile.
    is_compiler = argv[1:2] == ["compile_kernels"]
    with import_module("ingest.jit.compilation").announced() if is_compiler else nullcontext():
        # By name, because loading it takes a fifth of a second.
        import_module("django.core.management").execute_from_command_line(list(argv))


def share_kernels(checkout: Path, cache: Path) -> None:
    """Make the place where a checkout keeps compiled kernels a link to ``cache``, unless it has some already.

    A link, because tests and scripts find the kernels without passing through here.
    """
    place = checkout / "ingest" / "jit" / "__pycache__" / "kernels"
    if not os.path.lexists(place):
        with suppress(OSError):  # then they are kept wherever that is possible
            cache.mkdir(parents=True, exist_ok=True)
            place.parent.mkdir(exist_ok=True)
            place.symlink_to(cache)


def _share_settings(server: LocalServer) -> None:
    """Give this process the data directory of ``server`` and what ``up`` chose for it; what is set already stays."""
    if not os.environ.get("PHLARE_DATA_DIR") and server.data_dir != str(default_data_dir()):
        os.environ["PHLARE_DATA_DIR"] = server.data_dir
        print(f"On the data of {server.url}, in {server.data_dir}", file=sys.stderr)
    for name, value in server.variables.items():
        os.environ.setdefault(name, value)


def _load_recorded_settings() -> None:
    """Set the variables that ``up`` last ran with on the data directory, unless the shell sets them."""
    data_dir = Path(os.environ.get("PHLARE_DATA_DIR", "").strip() or default_data_dir()).expanduser()
    try:
        os.environ.update(server_settings.unset_in(os.environ, data_dir))
    except (OSError, ValueError) as error:
        sys.exit(
            f"The server's settings in {data_dir / server_settings.FILE_NAME} cannot be read: {error}. Run the command "
            "as the server's user, or start the server to write them again."
        )


def choose(servers: Sequence[LocalServer], default: Path, variables: Mapping[str, str]) -> LocalServer | str | None:
    """Return the running server that a command is meant for, a message if that cannot be told, or None if none runs on
    the data directory that is asked for."""
    if data_dir := variables.get("PHLARE_DATA_DIR"):
        return _on(Path(data_dir).expanduser().absolute(), servers)
    if (url := variables.get("PHLARE_URL")) and (asked := local_servers.at(url, servers)) is not None:
        return asked
    if (usual := _on(default, servers)) is not None or len(servers) <= 1:
        return usual or next(iter(servers), None)
    listed = "\n".join(f"  PHLARE_DATA_DIR={server.data_dir}  # {server.url}" for server in servers)
    return f"Several servers run here. Say which one is meant by setting one of:\n{listed}"


def _on(data_dir: Path, servers: Sequence[LocalServer]) -> LocalServer | None:
    return next((server for server in servers if server.data_dir == str(data_dir)), None)
