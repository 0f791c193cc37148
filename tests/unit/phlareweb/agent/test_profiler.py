"""What the profiler changes in Python for the sampler: locks stay classes, and the code of modules stays."""

from __future__ import annotations

import threading
from dataclasses import dataclass
from importlib import import_module
from importlib.machinery import SourceFileLoader

from phlareweb.agent.profiler import class_of_locks, keep_code_of_modules, spare_conditions


@dataclass
class Maker:
    """Makes the same again."""

    made: object

    def __call__(self) -> object:
        return self.made


def test_watched_locks_have_a_class() -> None:
    made = threading.Lock()
    kind = class_of_locks(Maker(made), (type(made),))
    lock = kind()

    assert lock is made
    assert isinstance(lock, kind)
    assert not isinstance(threading.RLock(), kind)
    assert isinstance(None, kind | None)


def test_conditions_pass_the_sampler_by_but_not_what_took_its_place(monkeypatch) -> None:
    plain, given, green = (threading.RLock() for _ in range(3))
    monkeypatch.setattr(threading.Condition, "__init__", threading.Condition.__init__)  # to have it put back
    spare_conditions(Maker(plain))

    assert threading.Condition()._lock is plain
    assert threading.Condition(lock=given)._lock is given
    monkeypatch.setattr(threading, "RLock", Maker(green))
    assert threading.Condition()._lock is green


def test_no_function_can_come_to_lie_where_the_code_of_a_module_was(tmp_path, monkeypatch) -> None:
    for name in ("imported_before", "imported_after"):
        (tmp_path / f"{name}.py").write_text("import sys, weakref\ncode = weakref.ref(sys._getframe().f_code)\n")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(SourceFileLoader, "get_code", SourceFileLoader.get_code)  # to have it put back

    assert import_module("imported_before").code() is None
    keep_code_of_modules()
    assert import_module("imported_after").code() is not None
