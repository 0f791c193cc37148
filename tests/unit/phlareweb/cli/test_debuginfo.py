"""``phlare debuginfo upload`` handles each file separately; the exit code shows whether all were uploaded."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
from click.testing import CliRunner

from phlareweb.cli.main import cli
from tests.support.clients.scripted_server import ScriptedResponse, serving
from tests.support.formats.native_programs import program

pytestmark = pytest.mark.external  # compilers


def offered(state: str = "", reason: str = "") -> ScriptedResponse:
    return ScriptedResponse(200, {"reason": reason}, (("Phlare-Debuginfo-State", state),) if state else ())


def test_one_bad_file_does_not_stop_the_others(tmp_path: Path) -> None:
    made = program("shop.cpp")
    text = tmp_path / "notes.txt"
    text.write_text("no binary")
    busy = ScriptedResponse(503, {"message": "Try again later."}, (("Retry-After", "0"),))
    responses = (
        *(offered(), ScriptedResponse(400, {"reason": "bad_request", "message": "No."})),
        *(
            offered(),
            ScriptedResponse(200),
            ScriptedResponse(200, {}),
            offered("uploaded"),
            offered("unusable", "The file is stripped."),
        ),
        *(offered(), busy, ScriptedResponse(200), ScriptedResponse(200, {}), offered("ready", "its symbols are here")),
    )
    files = [tmp_path / "missing", text, made.whole, made.stripped, made.whole]
    with serving(*responses) as server:
        ended = CliRunner().invoke(cli, ["debuginfo", "upload", "--json", "--url", server.url, *map(str, files)])
    assert ended.exit_code == 1, ended.output
    assert [(one["state"], one["problem"]) for one in json.loads(ended.output)["files"]] == [
        ("", "No such file or directory"),
        ("", "the file is not an ELF binary"),
        ("", "No."),
        ("unusable", "The file is stripped."),
        ("ready", ""),
    ]
    bodies = [body for path, _, body in server.requests if "/Upload/" in path]
    whole, stripped = made.whole.read_bytes(), made.stripped.read_bytes()
    assert bodies == [whole, stripped, whole, whole], "after a rejection for now it is sent again, as a whole"


def test_exit_code_reports_an_unreachable_server() -> None:
    with serving(ScriptedResponse(200)) as server:
        pass
    ended = CliRunner().invoke(cli, ["debuginfo", "upload", "--url", server.url, str(program("shop.cpp").whole)])
    assert ended.exit_code == 3
    assert "No server responds" in ended.output
