"""``phlare debuginfo``: names for the functions of native binaries."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import IO, Any, Final

import click

from ingest.cli.context import Context, server_options
from ingest.cli.output import print_json, printable, table
from ingest.cli.server import RejectedError, Server, ServerResponse, repeated
from ingest.debuginfo.types import STATE_HEADER, DebugState
from ingest.profiles.elf import read_elf_head

_SERVICE: Final = "/debuginfo.v1alpha1.DebuginfoService"
#: How long a worker may take until the command goes without its verdict.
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
    """Upload FILES: binaries with debug information (-g), or the .debug files that were split off them.

    What is wrong with one file does not affect the others.
    """
    server = context.server()
    results, exit_code = [], 0
    for path in files:
        one, code = _upload(server, path)
        results.append(one)
        exit_code = max(exit_code, code)
        if not context.as_json:
            click.echo(printable(f"{one['file']}: {_sentence(one)}"), err=bool(one["problem"]))
    if context.as_json:
        print_json({"files": results})
    if exit_code:
        raise SystemExit(exit_code)


@debuginfo.command("list")
@server_options
def list_binaries(context: Context) -> None:
    """List binaries with their build IDs. Flame graphs show addresses for `wanted` and `missing` ones."""
    answer = context.server().get("/api/v1/binaries")
    if context.as_json:
        print_json(answer)
    else:
        rows = [[printable(str(one[column])) for column in _COLUMNS] for one in answer["binaries"]]
        click.echo(table(list(_COLUMNS), rows))


def _upload(server: Server, path: Path) -> tuple[dict[str, str], int]:
    """Upload one file. Return what became of it, and the exit code for that."""
    build_id, state, exit_code = "", "", 1
    try:
        with path.open("rb") as file:
            head = read_elf_head(file)
            build_id = head.build_id if head else ""
            if build_id:
                state, problem = _bring(server, path.name, build_id, file)
            else:
                problem = (
                    f"the file {'has no build ID; link it with -Wl,--build-id' if head else 'is not an ELF binary'}"
                )
    except OSError as error:
        problem = str(error.strerror)
    except click.ClickException as error:
        problem, exit_code = error.told if isinstance(error, RejectedError) else error.message, error.exit_code
    return {"file": str(path), "build_id": build_id, "state": state, "problem": problem}, exit_code if problem else 0


def _bring(server: Server, name: str, build_id: str, file: IO[bytes]) -> tuple[str, str]:
    """Upload a file and wait for a worker. Return its state, and why it cannot be used. Raises click.ClickException."""

    def post() -> ServerResponse:
        file.seek(0)
        return server.request(
            "POST",
            f"{_SERVICE}/Upload/{build_id}",
            body=file,
            headers={"Content-Length": str(os.fstat(file.fileno()).st_size)},
        )

    # Whatever the answer is: who names a file knows better than the server whether it helps.
    _offer(server, build_id, name)
    answer = repeated(post)
    if answer.status != 200:
        raise answer.refusal
    server.call(f"{_SERVICE}/UploadFinished", {"gnuBuildId": build_id})
    until = time.monotonic() + WAIT_SECONDS
    while (found := _offer(server, build_id, name))[0] == DebugState.UPLOADED and time.monotonic() < until:
        time.sleep(_PAUSE_SECONDS)
    return found


def _offer(server: Server, build_id: str, name: str) -> tuple[str, str]:
    """Offer a file. Return what became of the last one, and why it cannot be used."""
    answer = server.call(f"{_SERVICE}/ShouldInitiateUpload", {"file": {"gnuBuildId": build_id, "name": name}})
    state = answer.headers.get(STATE_HEADER.lower(), "")
    return state, str(answer.document().get("reason", "")) if state == DebugState.UNUSABLE else ""


def _sentence(one: dict[str, Any]) -> str:
    if one["problem"]:
        return str(one["problem"])
    return "its functions have names now" if one["state"] == "ready" else "uploaded; a worker will read it"
