"""The order in which kernels are compiled, and who waits for them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from ingest.jit import compilation, kernel_cache
from ingest.jit.compilation import DIRECT_KERNELS, CompilationProgress, OptionalKernels, first_kernel_modules
from phlareweb.server.launcher.manage import share_kernels
from phlareweb.server.management.commands.compile_kernels import urgencies


@pytest.fixture
def empty_cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("NUMBA_CACHE_DIR", str(tmp_path))
    kernel_cache.root.cache_clear()
    yield
    kernel_cache.root.cache_clear()


def test_first_kernels_have_the_highest_priority_and_depend_on_no_later_kernel() -> None:
    first, core = set(first_kernel_modules()), set(kernel_cache.core_kernel_modules())
    needs = kernel_cache.needs(kernel_cache.kernel_modules())
    order = sorted(needs, key=urgencies(needs).__getitem__, reverse=True)
    assert (set(order[: len(first)]), set(order[: len(core)])) == (first, core)
    assert all(needs[name] <= first for name in first)
    assert DIRECT_KERNELS in core - first


@pytest.mark.usefixtures("empty_cache")
def test_progress_is_reported_only_while_the_first_kernels_are_compiling() -> None:
    first = first_kernel_modules()
    assert compilation.progress() is None
    with compilation.announced():
        for done, name in enumerate(first):
            assert compilation.progress() == CompilationProgress(done, len(first))
            kernel_cache.mark_compiled(name)
        assert compilation.progress() is None
        assert compilation.is_under_way()
    assert not compilation.is_under_way()


@pytest.mark.usefixtures("empty_cache")
def test_a_kernel_is_awaited_until_it_is_compiled_or_its_compiler_has_ended() -> None:
    compiled, abandoned = OptionalKernels(DIRECT_KERNELS), OptionalKernels(first_kernel_modules()[0])
    with compilation.announced():
        assert compiled
        kernel_cache.mark_compiled(DIRECT_KERNELS)
        assert not compiled
        assert abandoned
    assert not abandoned


def test_new_checkout_uses_the_shared_kernel_cache_and_an_existing_one_keeps_its_own(tmp_path: Path) -> None:
    new, older = (tmp_path / name / "ingest" / "jit" / "__pycache__" / "kernels" for name in ("new", "older"))
    new.parent.parent.mkdir(parents=True)
    older.mkdir(parents=True)
    for name in ("new", "older", "new"):
        share_kernels(tmp_path / name, tmp_path / "cache")
    (tmp_path / "cache" / "compiled").touch()
    assert [(place / "compiled").exists() for place in (new, older)] == [True, False]
