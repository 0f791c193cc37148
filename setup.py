"""Builds the client: the profiler with its C extension, and the commands. ``server/`` builds the server."""

import atexit
import os
import shutil
import sys
import sysconfig
import tempfile
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import CompileError, SetupError

#: The modules at the top of the package that belong to the server's distribution.
SERVER_MODULES = ("celery", "celery_main", "settings", "web_main", "wsgi")
#: Free-threaded Python has no stable ABI, so its extension is for one version. Before 3.14 it gets none.
HAS_STABLE_ABI = not sysconfig.get_config_var("Py_GIL_DISABLED")
C_STANDARD = "-std=gnu23"

_ALTERNATIVES = (
    "Or install a wheel, which needs no compiler: see docs/how-to/install.md#wheels. "
    "With CC=false, the profiler is installed without the extension, and records less detail."
)


class ClientBuild(build_py):
    """Omits the server's modules."""

    def find_package_modules(self, package: str, package_dir: str) -> list[tuple[str, str, str]]:
        modules = super().find_package_modules(package, package_dir)
        return [module for module in modules if package != "phlareweb" or module[1] not in SERVER_MODULES]

    def run(self) -> None:
        # An earlier build in this checkout may have left modules that no longer exist.
        shutil.rmtree(Path(self.build_lib, "phlareweb"), ignore_errors=True)
        super().run()


class ExtensionBuild(build_ext):
    """Builds the extension if there is a C compiler. A compiler that cannot build it is an error.

    Installers hide warnings, so the user would otherwise get the Python fallback without knowing it.
    """

    def get_ext_filename(self, fullname: str) -> str:
        """Return a name that all supported Pythons import. Python 3.15 would add the platform to it."""
        return f"{Path(*fullname.split('.'))}.abi3.so" if HAS_STABLE_ABI else super().get_ext_filename(fullname)

    def build_extensions(self) -> None:
        if not self._compiles("int probe;"):
            self.extensions = []
            return
        if not self._compiles("constexpr int size = 1; int probe[size];", C_STANDARD):
            raise SetupError(
                f"The profiler's extension is written in C23, and {self.compiler.compiler_so[0]} is too old for it. "
                f"Set CC to GCC 14, Clang 19 or later. {_ALTERNATIVES}"
            )
        if not self._compiles("#include <Python.h>"):
            raise SetupError(
                f"The profiler's extension needs Python's headers, which Debian has in python3-dev. {_ALTERNATIVES}"
            )
        super().build_extensions()

    def _compiles(self, source: str, *options: str) -> bool:
        with tempfile.TemporaryDirectory() as folder:
            (path := Path(folder, "probe.c")).write_text(f"{source}\n")
            try:
                self.compiler.compile([str(path)], output_dir=folder, extra_postargs=list(options))
            except CompileError:
                return False
        return True


def extensions() -> list[Extension]:
    """Return the profiler's C extension."""
    folder = Path("phlareweb", "agent", "native")
    sources = sorted(map(str, folder.glob("*.c")))
    if sys.platform != "linux" or (not HAS_STABLE_ABI and sys.version_info < (3, 14)):
        return []
    native = Extension(
        "phlareweb.agent._native",
        sources,
        depends=sorted(map(str, folder.glob("*.h"))),
        libraries=["rt", "dl"],
        # Debug information would contain the path of the build folder, and builds would not be reproducible.
        extra_compile_args=[C_STANDARD, "-fvisibility=hidden", "-g0"],
        py_limited_api=HAS_STABLE_ABI,
    )
    return [native]


def work_folders() -> dict[str, dict[str, str]]:
    """Return setuptools options that move build files to a temporary folder if the checkout is read-only."""
    if os.access(".", os.W_OK):
        return {}
    folder = tempfile.mkdtemp(prefix="phlareweb-build-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return {"egg_info": {"egg_base": folder}, "build": {"build_base": folder}}


setup(
    cmdclass={"build_ext": ExtensionBuild, "build_py": ClientBuild},
    ext_modules=extensions(),
    options={"bdist_wheel": {"py_limited_api": "cp311"} if HAS_STABLE_ABI else {}, **work_folders()},
)
