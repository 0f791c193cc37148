"""The units' files are read as systemd reads them."""

from pathlib import Path

import pytest

from phlareweb.server.host.service_settings import read_variables
from tests.support.cluster.launcher import ROOT


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("A=plain", "plain"),
        ("  A = two words  ", "two words"),
        ("A=pass#word;$HOME", "pass#word;$HOME"),
        ('A=it\'s "so"', 'it\'s "so"'),
        ("A='$a \\n \"b\"'", '$a \\n "b"'),
        ('A="a \\" \\$ \\n"', 'a " $ \\n'),
        ("A=one\\\ntwo", "onetwo"),
        ("A='one\nB=two'", "one\nB=two"),
        ("A=", ""),
        ("A=first\n#A=comment\n;A=comment\r\nA=last\r", "last"),
    ],
)
def test_a_value_has_systemds_syntax(line: str, value: str, tmp_path: Path) -> None:
    (tmp_path / "phlareweb.env").write_text("A=overridden\n")
    (tmp_path / "host.env").write_text(f"{line}\nZ=end\n")
    variables = read_variables(tmp_path)
    assert variables["A"] == value
    assert variables["Z"] == "end"
    assert "B" not in variables


def test_a_command_has_the_folders_of_the_units(tmp_path: Path) -> None:
    unit = (ROOT / "deploy/systemd/phlareweb-worker.service").read_text().replace("Environment=", "").split()
    assert {f"{name}={value}" for name, value in read_variables(tmp_path).items()} <= set(unit)
