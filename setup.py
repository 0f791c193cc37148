"""Packages the server inside ``phlareweb``, as the folder ``phlareweb/server``.

The distribution has a single top-level package, because ``ingest`` and ``ring`` could clash with the packages of a
project that installs it for profiling. ``phlareweb.host.home`` locates this folder, or the checkout.
"""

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

#: The files and folders that the server needs at run time, relative to the checkout.
SERVER = ("manage.py", "ingest", "ring", "templates", "static", "CHANGELOG.md", "requirements.txt")
#: Free-threaded Python has no stable ABI, so it gets a package without the extension.
HAS_STABLE_ABI = not sysconfig.get_config_var("Py_GIL_DISABLED")


def server_files() -> list[Path]:
    """Return the server's files, relative to the checkout, which is the working directory."""
    found = [path for name in SERVER for path in (Path(name), *Path(name).rglob("*"))]
    return sorted(path for path in found if path.is_file() and "__pycache__" not in path.parts)


class BuildWithServer(build_py):
    """Copies the server's files into the built package. Editable installs use the checkout instead."""

    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        target = Path(self.build_lib, "phlareweb", "server")
        shutil.rmtree(target, ignore_errors=True)  # remove stale files from an earlier build
        for source in server_files():
            (target / source).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target / source)

    def get_source_files(self) -> list[str]:
        """Return the files to include in an sdist."""
        return [*super().get_source_files(), *map(str, server_files())]


class StableAbiBuild(build_ext):
    """Gives the extension a name that all supported Pythons import. Python 3.15 would add the platform to it."""

    def get_ext_filename(self, fullname: str) -> str:
        return f"{Path(*fullname.split('.'))}.abi3.so"


def requirements() -> list[str]:
    """Return the server's pinned requirements."""
    lines = Path("requirements.txt").read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def extensions() -> list[Extension]:
    """Return the profiler's C extension. It uses the stable ABI, and is skipped if there is no compiler."""
    folder = Path("phlareweb", "agent", "native")
    sources = sorted(map(str, folder.glob("*.c")))
    if sys.platform != "linux" or not HAS_STABLE_ABI:
        return []
    native = Extension(
        "phlareweb.agent._native",
        sources,
        depends=sorted(map(str, folder.glob("*.h"))),
        libraries=["rt", "dl"],
        # Debug information would contain the path of the build folder, and builds would not be reproducible.
        extra_compile_args=["-std=gnu11", "-fvisibility=hidden", "-g0"],
        py_limited_api=True,
        optional=True,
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
    cmdclass={"build_ext": StableAbiBuild, "build_py": BuildWithServer},
    ext_modules=extensions(),
    options={"bdist_wheel": {"py_limited_api": "cp311"} if HAS_STABLE_ABI else {}, **work_folders()},
    extras_require={
        # For container images and offline machines. Otherwise the first start installs these.
        "server": requirements(),
        # The profiler needs no other package. The extra remains so that existing requirements stay valid.
        "agent": [],
        # For all `phlare` commands except `run`. Must match CLIENT_MINIMUMS in phlareweb/server/launcher/dependencies.py.
        "client": ["click>=8.2", "protobuf>=7.35.1", "py-spy>=0.4.4", "tqdm>=4.66", "urllib3>=2.6.3"],
        # For `phlareweb.open` and `phlare sql`.
        "sql": ["duckdb>=2.0", "pyarrow>=26.0"],
        # For a bucket in Azure Blob Storage.
        "azure": ["azure-storage-blob==12.31.1"],
        # For symbolizing native code, in general workers and web processes.
        "symbols": ["symbolic==13.9.0", "pycxxfilt==1.2.0"],
    },
)
