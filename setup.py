"""Puts the server into the package ``phlareweb``, as the folder ``phlareweb/server``.

Installed, the distribution has one top-level module: the server's own packages (``ingest``, ``ring``) would meet those
of whoever installs it to profile a Django project. ``phlareweb.home`` finds the folder, or the checkout in its place.
"""

import atexit
import os
import shutil
import sys
import tempfile
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_py import build_py

#: What the server reads when it runs, relative to the root of the checkout.
SERVER = ("manage.py", "ingest", "ring", "templates", "static", "CHANGELOG.md", "requirements.txt")


def server_files() -> list[Path]:
    """Return the files of the server, relative to this folder, which is the current one."""
    found = [path for name in SERVER for path in (Path(name), *Path(name).rglob("*"))]
    return sorted(path for path in found if path.is_file() and "__pycache__" not in path.parts)


class BuildWithServer(build_py):
    """Copies the server beside the modules. An editable installation goes on using the checkout."""

    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        target = Path(self.build_lib, "phlareweb", "server")
        shutil.rmtree(target, ignore_errors=True)  # an earlier build may have had other files
        for source in server_files():
            (target / source).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target / source)

    def get_source_files(self) -> list[str]:
        """Return what belongs into an sdist."""
        return [*super().get_source_files(), *map(str, server_files())]


def requirements() -> list[str]:
    """Return the pins of the server."""
    lines = Path("requirements.txt").read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def extensions() -> list[Extension]:
    """Return the compiled part of the profiler: one binary for all Python versions, left out without a compiler."""
    folder = Path("phlareweb", "agent", "native")
    sources = sorted(map(str, folder.glob("*.c")))
    if sys.platform != "linux":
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
    """Return where setuptools keeps what it makes on the way: here, or elsewhere if the checkout is somebody else's."""
    if os.access(".", os.W_OK):
        return {}
    folder = tempfile.mkdtemp(prefix="phlareweb-build-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    return {"egg_info": {"egg_base": folder}, "build": {"build_base": folder}}


setup(
    cmdclass={"build_py": BuildWithServer},
    ext_modules=extensions(),
    options={"bdist_wheel": {"py_limited_api": "cp311"}, **work_folders()},
    extras_require={
        # For images and machines without a network; elsewhere the first start installs them.
        "server": requirements(),
        # The profiler needs no other package. The extra remains so that existing requirements stay valid.
        "agent": [],
        # Every `phlare` command but `run`, which needs nothing. Equal to CLIENT_MINIMUMS in phlareweb/dependencies.py.
        "client": ["click>=8.2", "protobuf>=7.35.1", "py-spy>=0.4.4", "tqdm>=4.66", "urllib3>=2.0"],
        # What `phlareweb.open` and `phlare sql` read with.
        "sql": ["duckdb>=2.0", "pyarrow>=26.0"],
        # What names native code: read by general workers and web processes.
        "symbols": ["symbolic==13.9.0", "pycxxfilt==1.2.0"],
    },
)
