"""The shape of the project: which part may import which, and where things are."""

import ast
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
PACKAGES = ("phlareweb", "ring", "ingest")
#: Names that say nothing about what is inside, and so attract everything.
EMPTY_NAMES = {"utils.py", "helpers.py", "common.py", "misc.py"}


def is_ours(path: Path) -> bool:
    """Whether a person wrote the file: neither a migration nor generated."""
    return "migrations" not in path.parts and not path.name.endswith("_pb2.py")


def sources() -> list[Path]:
    """Return the project's own Python files, without tests."""
    return [path for package in PACKAGES for path in sorted((ROOT / package).rglob("*.py")) if is_ours(path)]


def packages() -> list[Path]:
    return [path for path in sources() if path.name == "__init__.py"]


@pytest.mark.slow
def test_imports_point_one_way():
    """The contracts are in pyproject.toml under ``tool.importlinter``."""
    code = "import sys; from importlinter.cli import lint_imports_command; sys.exit(lint_imports_command())"
    ended = subprocess.run([sys.executable, "-c", code, "--no-cache"], cwd=ROOT, capture_output=True, text=True)
    assert ended.returncode == 0, ended.stdout + ended.stderr


def test_no_module_has_a_generic_file_name():
    assert [path for path in sources() if path.name in EMPTY_NAMES] == []


def test_packages_re_export_nothing():
    """Imports in an ``__init__.py`` cause import cycles.

    There are four exceptions: the notebook API is loaded lazily, profiled programs and pytest each need a single name
    to import, and Django looks for models in one module.
    """
    found = [path for path in packages() if len(ast.parse(path.read_bytes()).body) > 1]
    exceptions = ("phlareweb", "phlareweb/agent", "phlareweb/pytest_budget", "ingest/models")
    assert set(found) == {ROOT / name / "__init__.py" for name in exceptions}


def test_project_modules_are_imported_by_statements():
    """mypy and the import contracts cannot follow an import by string. Import inside the function instead."""
    by_string = re.compile(rf"import_(module|string)\(\s*\"({'|'.join(PACKAGES)})\.")
    assert [path for path in sources() if by_string.search(path.read_text("utf-8"))] == []


def test_unit_tests_are_in_the_folder_of_their_modules():
    """For example, the tests of ``ingest/storage/wal/reader.py`` are in ``tests/unit/storage/wal``."""
    tests = ROOT / "tests" / "unit"
    folders = {path.parent.relative_to(tests) for path in tests.rglob("test_*.py")}
    assert [folder for folder in folders if not any((ROOT / top / folder).is_dir() for top in ("ingest", ""))] == []


def test_no_test_code_imports_a_test_file_or_a_conftest():
    """What several files need belongs in ``tests/support``. A test may still import its own file in a child process."""
    statement = re.compile(r"^(?:from (?:tests|\.)[\w.]* import (?:\([^)]*\)|.*)|import tests\..*)", re.MULTILINE)
    offending = [
        f"{path.relative_to(ROOT)}: {found}"
        for path in sorted((ROOT / "tests").rglob("*.py"))
        for found in statement.findall(path.read_text("utf-8", errors="replace"))
        if re.search(rf"\b(conftest|(?!{path.stem}\b)test_\w+)\b", found)
    ]
    assert offending == []
