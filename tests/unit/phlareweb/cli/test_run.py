"""The options of `phlare run`. What it does with a program is tested in tests/integration/agent/test_launcher.py."""

from __future__ import annotations

import pytest

from phlareweb.agent.delivery.program_name import isolating_flag
from phlareweb.cli.run import run


@pytest.mark.parametrize(
    ("command", "shebang", "flag"),
    [
        ("python -I app.py", "", "-I"),
        ("python3.13 -X dev -uE app.py", "", "-E"),
        ("uv run python -S -m app", "", "-S"),
        ("/usr/bin/tool --all", "/usr/bin/python3 -sE", "-E"),
        ("tool -I", "/usr/bin/env python3", ""),
        ("python app.py -I", "", ""),
        ("python -m app -E", "", ""),
        ("python -Wignore::ImportWarning -mSimple", "", ""),
        ("grep -I x", "", ""),
    ],
)
def test_interpreter_options_that_disable_the_injection_are_found(command: str, shebang: str, flag: str) -> None:
    assert isolating_flag(command.split(), shebang.split()) == flag


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--url", "http://ann:hunter2@host:port"], "--url is not valid"),
        (["--token", "hunter2\nx"], "Invalid token"),
        (["--label", "team"], "'team' is not a label"),
        (["--html", "/no/such/folder/x.html"], "cannot write to /no/such/folder"),
        (["--save", "/no/such/folder/x.run"], "cannot write to /no/such/folder"),
        (["--against", "/no/such/folder/x.run"], "cannot read /no/such/folder/x.run: No such file"),
        (["--against", __file__], "is not a saved run"),
        (["-o", "/no/such/folder/x.pb.gz"], "cannot write to /no/such/folder"),
    ],
)
def test_a_bad_option_is_a_usage_error_without_secrets(
    options: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit, match="2"):
        run(["--url", "http://127.0.0.1:1", *options, "--", "no-such-program"])

    printed = capsys.readouterr().err
    assert message in printed
    assert "hunter2" not in printed


def test_command_not_found_is_reported() -> None:
    with pytest.raises(SystemExit, match="no-such-program: No such file or directory"):
        run(["--url", "http://127.0.0.1:1", "no-such-program"])
