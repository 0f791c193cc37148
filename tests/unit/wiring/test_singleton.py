"""Singletons, and their replacement in tests."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from ingest.wiring import processes
from ingest.wiring.singleton import Singleton
from tests.support.singletons import override
from tests.support.waiting import HANG_SECONDS


def test_threads_that_arrive_together_get_the_same_object() -> None:
    arrived, getter = threading.Barrier(8), Singleton(object)

    def get(_number):
        arrived.wait(HANG_SECONDS)
        return getter()

    with ThreadPoolExecutor(8) as threads:
        assert len(set(threads.map(get, range(8)))) == 1


def test_what_was_built_from_a_replacement_is_discarded_with_it() -> None:
    with override(rollback_guard=None, catalogue=None):
        before = processes.get_rollback_guard()
        with override(rollback_guard="fake"):
            built_from_fake = processes.get_catalogue()
        assert processes.get_rollback_guard() is before
        assert processes.get_catalogue() is not built_from_fake


@pytest.mark.slow
def test_a_misspelt_override_fails() -> None:
    with pytest.raises(LookupError, match="queryer"), override(queryer="fake"):
        pass
