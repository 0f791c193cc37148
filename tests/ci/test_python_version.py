"""Every file names the same Python for the server."""

import pytest

from tests.support.cluster.launcher import ROOT


@pytest.mark.parametrize(
    ("file", "text"),
    [
        (".ci/run", "python{major}.{minor}"),
        (".github/workflows/ci.yml", "image: python:{major}.{minor}-"),
        ("Makefile", "sys.version_info < ({major}, {minor})"),
        ("README.md", "Python {major}.{minor}"),
        ("deploy/compose/Dockerfile", "FROM python:{major}.{minor}-"),
        ("phlareweb/requirements.py", "_SERVER_PYTHON = ({major}, {minor})"),
        ("pyproject.toml", 'target-version = "py{major}{minor}"'),
        ("pyproject.toml", 'python_version = "{major}.{minor}"'),
        ("server/pyproject.toml", 'requires-python = ">={major}.{minor}"'),
    ],
)
def test_a_file_names_the_python_of_the_server(file: str, text: str) -> None:
    major, minor = (ROOT / ".python-version").read_text("ascii").strip().split(".")
    assert text.format(major=major, minor=minor) in (ROOT / file).read_text("utf-8")
