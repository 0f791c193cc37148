"""Which kernels load at startup, which load on first use, and how little is compiled."""

import numba
import numpy as np
import pytest

from ingest.jit import decorators, kernel_cache


@decorators.kernel
def doubled(number):
    return 2 * number


@decorators.kernel
def copied_to_the_front(source, target):
    target[: len(target) - 1] = source


def test_a_kernel_is_compiled_once_for_all_constants_that_others_give_it() -> None:
    for argument in (numba.types.literal(1), numba.types.literal(2), numba.types.int64):
        doubled.get_call_template((argument,), {})
    assert doubled.signatures == [(numba.types.int64,)]


def test_kernels_are_compiled_for_any_processor() -> None:
    assert doubled.targetctx.codegen().magic_tuple()[1:] == ("generic", "")


def test_an_array_is_copied_only_over_one_of_its_size() -> None:
    target = np.zeros(3)
    copied_to_the_front(np.ones(2), target)
    assert target.tolist() == [1, 1, 0]
    with pytest.raises(ValueError, match="over a part of another size"):
        copied_to_the_front(np.ones(3), target)


def test_kernels_of_formats_merges_and_promql_are_compiled_later() -> None:
    later = set(kernel_cache.kernel_modules()) - set(kernel_cache.core_kernel_modules())
    assert {name.rpartition(".")[0] for name in later} == {
        "ingest.metrics",
        "ingest.profiles.formats",
        "ingest.profiles.formats.jfr",
        "ingest.promql",
        "ingest.storage.merge",
    }


def test_warm_up_core_loads_the_core_kernel_modules(monkeypatch: pytest.MonkeyPatch) -> None:
    loaded: list[str] = []
    monkeypatch.setattr(decorators, "warm_up_module", loaded.append)
    decorators.warm_up_core()
    assert loaded == kernel_cache.core_kernel_modules()
