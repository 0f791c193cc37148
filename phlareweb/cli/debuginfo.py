"""``phlare debuginfo``: uploads and lists debug information for symbolizing native code."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import IO, Any, Final

import click

from phlareweb.cli.context import Context, server_options
from phlareweb.cli.output import print_json, printable, table
from phlareweb.cli.server import WHILE_BUSY, RejectedError, Server
from phlareweb.common.profiles.debug_state import STATE_HEADER, DebugState
from phlareweb.common.profiles.elf import read_elf_head

_SERVICE: Final = "/debuginfo.v1alpha1.DebuginfoService"
#: How long the command waits for a worker to process an upload.
WAIT_SECONDS: Final = 60.0
_PAUSE_SECONDS: Final = 0.5
_COLUMNS: Final = ("build_id", "name", "state", "problem")


@click.group()
def debuginfo() -> None:
    """Upload debug information, so that native code has function names instead of addresses."""


@debuginfo.command()
@click.argument("files", nargs=-1, required=True, type=click.Path(path_type=Path))
@server_options
def upload(context: Context, files: tuple[Path, ...]) -> None:
    """Upload debug information. FILES are binaries built with -g, or their separate .debug files.

    An error in one file does not affect the others.
    """
    server = context.server()
    results, exit_code = [], 0
    for path in files:
        outcome, code = _upload(server, path)
        results.append(outcome)
        exit_code = max(exit_code, code)
        if not context.as_json:
            click.echo(printable(f"{outcome['file']}: {_message(outcome)}"), err=bool(outcome["problem"]))
    if context.as_json:
        print_json({"files": results})
    if exit_code:
        raise SystemExit(exit_code)


@debuginfo.command("list")
@server_options
def list_binaries(context: Context) -> None:
    """List binaries with their build IDs.

    If a binary's state is `wanted` or `missing`, flame graphs show addresses instead of its function names.
    """
    response = context.server().get("/api/v1/binaries")
    if context.as_json:
        print_json(response)
    else:
        rows = [[printable(str(binary[column])) for column in _COLUMNS] for binary in response["binaries"]]
        click.echo(table(list(_COLUMNS), rows))


def _upload(server: Server, path: Path) -> tuple[dict[str, str], int]:
    """Upload one file, and return its result and exit code."""
    build_id, state, exit_code = "", "", 1
    try:
        with path.open("rb") as file:
            head = read_elf_head(file)
            build_id = head.build_id if head else ""
            if build_id:
                state, problem = _upload_and_wait(server, path.name, build_id, file)
            else:
                problem = (
                    f"the file {'has no build ID; link it with -Wl,--build-id' if head else 'is not an ELF binary'}"
                )
    except OSError as error:
        problem = str(error.strerror)
    except click.ClickException as error:
        problem, exit_code = error.detail if isinstance(error, RejectedError) else error.message, error.exit_code
    return {"file": str(path), "build_id": build_id, "state": state, "problem": problem}, exit_code if problem else 0


def _upload_and_wait(server: Server, name: str, build_id: str, file: IO[bytes]) -> tuple[str, str]:
    """Upload a file and wait for a worker to process it.

    Returns the file's state and, if it is unusable, the reason. Raises ``click.ClickException`` if a request fails.
    """
    # Upload even if the server does not request the file, because the user chose it explicitly.
    _offer(server, build_id, name)
    file.seek(0)
    headers = {"Content-Length": str(os.fstat(file.fileno()).st_size)}
    response = server.request("POST", f"{_SERVICE}/Upload/{build_id}", body=file, headers=headers, retries=WHILE_BUSY)
    if response.status != 200:
        raise response.rejection
    server.call(f"{_SERVICE}/UploadFinished", {"gnuBuildId": build_id})
    until = time.monotonic() + WAIT_SECONDS
    while (state := _offer(server, build_id, name))[0] == DebugState.UPLOADED and time.monotonic() < until:
        time.sleep(_PAUSE_SECONDS)
    return state


def _offer(server: Server, build_id: str, name: str) -> tuple[str, str]:
    """Call ``ShouldInitiateUpload``, and return the state of the last upload and a reason.

    The reason is empty unless the uploaded file is unusable.
    """
    response = server.call(f"{_SERVICE}/ShouldInitiateUpload", {"file": {"gnuBuildId": build_id, "name": name}})
    state = response.headers.get(STATE_HEADER.lower(), "")
    return state, str(response.document().get("reason", "")) if state == DebugState.UNUSABLE else ""


def _message(outcome: dict[str, Any]) -> str:
    if outcome["problem"]:
        return str(outcome["problem"])
    return "its functions are now symbolized" if outcome["state"] == "ready" else "uploaded; a worker will read it"
