"""Formatting of tables, and of names that would move a terminal's cursor."""

from __future__ import annotations

import json

import pytest

from phlareweb.cli.output import print_json, printable, table
from phlareweb.cli.server import ServerResponse


def test_table_aligns_columns_and_right_aligns_numbers():
    assert table(["name", "self"], [["main", "1"], ["run", "100"]], right=(1,)) == "name  self\nmain     1\nrun    100"


def test_name_cannot_inject_terminal_escape_sequences():
    assert printable("\x1b[2Jmain\nrun\u202e\U000e0001") == "\\x1b[2Jmain\\x0arun\\u202e\\U000e0001"
    assert "\x1b" not in table(["name"], [["\x1b]0;title\x07"]])


HOSTILE = "\x1b[31m\x9b2J\r\u202eevil"


def test_json_output_escapes_control_characters_and_round_trips(capsys: pytest.CaptureFixture[str]):
    print_json({"name": HOSTILE, "city": "Köln"})
    out = capsys.readouterr().out
    assert all(line.isprintable() for line in out.split("\n"))
    assert "Köln" in out
    assert json.loads(out) == {"name": HOSTILE, "city": "Köln"}


@pytest.mark.parametrize("body", [HOSTILE.encode(), json.dumps({"reason": HOSTILE, "message": HOSTILE}).encode()])
def test_escape_sequences_from_a_server_are_escaped(body: bytes):
    assert ServerResponse(502, {}, body).rejection.format_message().isprintable()
