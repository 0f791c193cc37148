"""Starts the profiler in each Python process under ``phlare run``.

This file shadows any other ``sitecustomize`` module, so it runs the shadowed module afterwards. Every interpreter that
the program starts imports this file, so the syntax must also be valid in old versions of Python.
"""

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence
    from importlib.machinery import ModuleSpec
    from types import ModuleType

_HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:] = [folder for folder in sys.path if os.path.abspath(folder or ".") != _HERE]

_PROTOCOL = "phlareweb.agent.delivery.protocol"
_ADDRESS, _, _SECRET = os.environ.get("_PHLARE_UPLOADER", "").partition(" ")
#: The interpreter looks up ``threading`` at exit to join all threads. uWSGI looks up its own module.
_NEVER_HIDDEN = ("phlareweb", "threading", "uwsgi", *sys.builtin_module_names)


class _ProfilerModules:
    """An importer that hides the modules that only the profiler has imported.

    If these modules stayed in ``sys.modules``, they would shadow a project's own ``calendar.py`` or ``types`` package.
    When the program imports one of these names, the name is resolved as usual. If it resolves to the same file, the
    module that is already loaded is reused.
    """

    def __init__(self, modules: "dict[str, ModuleType]") -> None:
        self._modules = modules

    def find_spec(self, name: str, path: "Sequence[str] | None" = None, _target: object = None) -> "ModuleSpec | None":
        if path is not None or name not in self._modules:
            return None
        module = self._modules.pop(name)  # so that the search does not come back here
        finders = [finder for finder in sys.meta_path if hasattr(finder, "find_spec")]
        spec = next(filter(None, (finder.find_spec(name, None) for finder in finders)), None)
        if spec is not None and module.__spec__ is not None and spec.origin == module.__spec__.origin:
            self._modules[name] = module
            spec.loader = _ReusingLoader(name, self._modules)  # type: ignore[assignment]
        return spec


class _ReusingLoader:
    """A loader that restores a hidden module and its submodules to ``sys.modules``.

    All other loader methods, such as those that ``python -m`` uses, are delegated to the module's original loader.
    """

    def __init__(self, name: str, hidden: "dict[str, ModuleType]") -> None:
        self._name, self._hidden = name, hidden
        self._module, self._spec = hidden[name], hidden[name].__spec__

    def create_module(self, _spec: "ModuleSpec") -> "ModuleType":
        return self._module

    def exec_module(self, module: "ModuleType") -> None:
        module.__spec__ = self._spec
        for name in list(self._hidden):
            if name.partition(".")[0] == self._name:
                sys.modules[name] = self._hidden.pop(name)

    def __getattr__(self, name: str) -> object:
        return getattr(self._module.__loader__, name)


class _PackageLender:
    """Makes ``phlareweb`` importable if the profiled program's environment does not have it.

    The package comes from the environment of ``phlare run``. No other package of that environment is exposed.
    """

    @staticmethod
    def find_spec(name: str, _path: object = None, _target: object = None) -> "ModuleSpec | None":
        if name != "phlareweb":
            return None
        # The path finder is always loaded, whereas importing importlib.machinery would load more modules.
        finder = next(finder for finder in sys.meta_path if getattr(finder, "__name__", "") == "PathFinder")
        return finder.find_spec(name, [os.path.dirname(os.path.dirname(os.path.dirname(_HERE)))])


def _report(text: str) -> None:
    """Send a notice to the uploader. This is ``channel.report_once`` for interpreters that cannot import it."""
    import _socket
    import marshal

    body, connection = marshal.dumps(text, 2), _socket.socket(_socket.AF_UNIX)
    try:
        connection.settimeout(1)
        connection.connect("\0" + _ADDRESS)
        connection.sendall(_SECRET.encode() + len(body).to_bytes(4, "big") + body)
    except OSError:
        pass  # `phlare run` has ended, and a parent may be parsing this process's stderr
    finally:
        connection.close()


def _is_subinterpreter() -> bool:
    """Return whether this is not the main interpreter. Python 3.11 has no function for this."""
    signal = __import__("_signal")
    try:
        signal.signal(signal.SIGKILL, signal.SIG_DFL)  # always fails, but only the main interpreter asks the kernel
    except (OSError, ValueError) as error:
        return isinstance(error, ValueError)
    return False


def _start_profiler() -> None:
    if sys.version_info < (3, 11):  # noqa: UP036
        raise RuntimeError("a process uses Python " + sys.version.split()[0] + ", but 3.11 or later is needed")
    if _is_subinterpreter() or any("multiprocessing.resource_tracker" in argument for argument in sys.orig_argv):
        return
    path, loaded = sys.path[:], {name.partition(".")[0] for name in sys.modules}
    # The standard library comes first, so that the profiler does not import the project's modules either.
    library = os.path.dirname(os.__file__)
    sys.path[:] = sorted(path, key=lambda folder: folder != library and os.path.basename(folder) != "lib-dynload")
    sys.meta_path.append(_PackageLender)
    try:
        process = __import__("phlareweb.agent.process", fromlist=["profile_program"])
        if _ADDRESS and not _ADDRESS.startswith(getattr(sys.modules.get(_PROTOCOL), "ADDRESS_PREFIX", " ")):
            _report("the program has its own, different version of phlareweb, so -o and the summary miss its samples")
            process.profile_program()
        else:
            process.profile_program(is_injected=True)
    finally:
        sys.path[:] = path
        visible = loaded.union(_NEVER_HIDDEN)
        hidden = {name: sys.modules.pop(name) for name in list(sys.modules) if name.partition(".")[0] not in visible}
        sys.meta_path.insert(0, _ProfilerModules(hidden))


def _run_next_sitecustomize() -> None:
    itself = sys.modules.pop(__name__)
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, itself)


try:
    _start_profiler()
except Exception as error:  # the profiler must never stop a program
    _report("not profiled: " + type(error).__name__ + ": " + str(error))
_run_next_sitecustomize()
