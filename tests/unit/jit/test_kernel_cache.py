"""A kernel is recompiled when its own code or code that it imports changes."""

import ast
import shutil
from pathlib import Path

import pytest

from ingest.jit import kernel_cache
from tests.support.statements import statements

ROOT = Path(__file__).resolve().parents[3]
MODULE = "ingest.sums_kernels"


def parsed_imports(file: Path) -> set[Path]:
    """Return the project files that a file imports, according to Python's own parser."""
    names: list[str] = []
    for node in statements(ast.parse(file.read_bytes())):
        if isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            assert not node.level, f"{file} imports relatively, which the cache does not see"
            names += [str(node.module), *(f"{node.module}.{alias.name}" for alias in node.names)]
    files = (ROOT.joinpath(*name.split(".")).with_suffix(".py") for name in names)
    return {path for path in files if path.is_file() and path.relative_to(ROOT).parts[0] in ("ingest", "ring")}


@pytest.mark.slow
def test_the_imports_of_every_file_are_seen():
    files = [file for package in ("ingest", "ring") for file in (ROOT / package).rglob("*.py")]
    assert len(files) > 100
    missed = {str(file): parsed_imports(file) - kernel_cache.imported_files(file) for file in files}
    assert {name: paths for name, paths in missed.items() if paths} == {}


def test_a_module_is_compiled_after_those_that_it_calls():
    direct, wire, varint = (f"ingest.profiles.{name}_kernels" for name in ("fast_path", "pprof.wire", "pprof.varint"))
    assert kernel_cache.needs([direct, wire, varint]) == {
        direct: {wire, varint},
        wire: {varint},
        varint: set(),
    }


@pytest.fixture
def project(tmp_path, monkeypatch):
    """A project with a kernel that takes a constant from another file, and a file it has nothing to do with."""
    sources = tmp_path / "project"
    (sources / "ingest").mkdir(parents=True)
    (sources / "ingest/sums_kernels.py").write_text("from ingest.limits import (\n    MAX_ROWS,  # (of all)\n)\n")
    (sources / "ingest/limits.py").write_text("MAX_ROWS = 3\n")
    (sources / "ingest/pages.py").write_text("")
    monkeypatch.setenv("NUMBA_CACHE_DIR", str(tmp_path / "cache"))
    use(monkeypatch, sources)
    yield sources
    forget()


def use(monkeypatch, sources: Path) -> None:
    """Switch to another source tree and clear cached state, like a new process."""
    monkeypatch.setattr(kernel_cache, "_ROOT", sources)
    forget()


def forget() -> None:
    for name in ("root", "content_key", "imported_files", "_source", "_compiler", "_seed"):
        getattr(kernel_cache, name).cache_clear()


def test_compiled_kernels_are_reused_by_another_checkout(project, monkeypatch):
    assert kernel_cache.missing([MODULE]) == [MODULE]
    kernel_cache.mark_compiled(MODULE)
    assert kernel_cache.missing([MODULE]) == []
    use(monkeypatch, shutil.copytree(project, project.with_name("another")))
    assert kernel_cache.missing([MODULE]) == []


@pytest.mark.parametrize(
    ("changed", "missing"),
    [
        pytest.param("sums_kernels.py", [MODULE], id="the kernel's file"),
        pytest.param("limits.py", [MODULE], id="a file it imports"),
        pytest.param("pages.py", [], id="another file"),
    ],
)
def test_only_dependencies_make_a_kernel_stale(project, changed, missing):
    kernel_cache.mark_compiled(MODULE)
    with (project / "ingest" / changed).open("a") as file:
        file.write("MORE = 1\n")
    forget()
    assert kernel_cache.missing([MODULE]) == missing


@pytest.mark.parametrize("is_stale", [False, True])
def test_shipped_kernels_fill_an_empty_cache_unless_they_are_stale(project, is_stale):
    kernel_cache.mark_compiled(MODULE)
    folder = kernel_cache.folder(kernel_cache.source_file(MODULE))
    (folder / "sums.nbc").write_bytes(b"code")
    shutil.copytree(folder.parent, project / kernel_cache.SHIPPED)
    shutil.rmtree(folder)
    if is_stale:
        (project / "ingest/limits.py").write_text("MAX_ROWS = 4\n")
    forget()
    assert kernel_cache.missing([MODULE]) == [MODULE] * is_stale
    assert [path.read_bytes() for path in folder.parent.glob("*/*.nb*")] == [b"code"] * (not is_stale)


def test_each_processor_and_cache_folder_has_separate_kernels(project, monkeypatch):
    kernel_cache.mark_compiled(MODULE)
    monkeypatch.setenv("NUMBA_CPU_NAME", "znver3")
    forget()
    assert kernel_cache.missing([MODULE]) == [MODULE]
    monkeypatch.delenv("NUMBA_CPU_NAME")
    monkeypatch.setenv("NUMBA_CACHE_DIR", str(project / "elsewhere"))
    forget()
    assert kernel_cache.missing([MODULE]) == [MODULE]
