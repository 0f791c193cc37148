"""Builds and checks the abi3 wheels for glibc and musl on x86-64 and AArch64, into the folder ``FOLDER``.

Zig cross-compiles the extension, so any 64-bit Linux machine builds all four without a container or an emulator.
``FOLDER/server`` gets the server's wheel, with compiled kernels and static files, and the client's wheel for it. Numba
cannot cross-compile, so these two are for the architecture and the Python that run this script.

Zig cross-compiles the wheels, because cibuildwheel needs containers and an emulator. ``auditwheel`` and ``abi3audit``
check them, and ``patchelf`` gives musl its standard name.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from importlib.resources import files
from pathlib import Path

from ingest.jit import kernel_cache
from phlareweb.server.web.bundling import write_bundles
from phlareweb.server.web.static_files import pack_collected

ROOT = Path(__file__).resolve().parents[2]
#: Zig's target for each platform tag.
TARGETS = {
    "manylinux_2_17_x86_64": "x86_64-linux-gnu.2.17",
    "manylinux_2_17_aarch64": "aarch64-linux-gnu.2.17",
    "musllinux_1_2_x86_64": "x86_64-linux-musl",
    "musllinux_1_2_aarch64": "aarch64-linux-musl",
}


def run_tool(*arguments: str | Path, **variables: str) -> str:
    """Run a Python module and return its output. Exits with that output if the module fails."""
    command = [sys.executable, "-P", "-m", *arguments]
    done = subprocess.run(
        command, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False
    )
    if done.returncode:
        sys.exit(f"{done.stdout}\n{shlex.join(map(str, command))} failed")
    return done.stdout


def copy_headers(folder: Path) -> Path:
    """Copy this Python's headers. The stable ABI's types are the same on all the targets."""
    source = Path(sysconfig.get_path("include"))
    shutil.copytree(source, folder)
    # Debian's pyconfig.h only includes the file of the target's architecture, which is installed for this one alone.
    if (native := source.parent / sysconfig.get_config_var("MULTIARCH") / source.name / "pyconfig.h").exists():
        shutil.copy(native, folder)
    return folder


def rename_musl(wheel: Path, architecture: str) -> None:
    """Refer to musl by the name that the musllinux policy requires. Zig calls it ``libc.so``."""
    with tempfile.TemporaryDirectory() as folder:
        run_tool("wheel", "unpack", "--dest", folder, wheel)
        [unpacked], [extension] = Path(folder).iterdir(), Path(folder).rglob("*.abi3.so")
        patchelf, name = Path(sysconfig.get_path("scripts"), "patchelf"), f"libc.musl-{architecture}.so.1"
        subprocess.run([patchelf, "--replace-needed", "libc.so", name, extension], check=True)
        run_tool("wheel", "pack", "--dest-dir", wheel.parent, unpacked)


def build_wheel(sdist: Path, headers: Path, platform: str, folder: Path) -> Path:
    """Build one wheel in the new folder ``folder``, and check it against its tags."""
    shutil.unpack_archive(sdist, folder)
    [source] = folder.iterdir()
    compiler = shlex.join([str(files("ziglang") / "zig"), "cc", "-target", TARGETS[platform]])
    flags = shlex.join(["-O2", "-fwrapv", "-DNDEBUG", f"-I{headers}"])
    options = ["--wheel", "--outdir", str(folder), f"--config-setting=--build-option=--plat-name={platform}"]
    log = run_tool("build", *options, source, CC=compiler, LDSHARED=f"{compiler} -shared -s", CFLAGS=flags)
    if not any(source.glob("build/**/*.abi3.so")):  # setup.py goes on if the compiler does not work at all
        compilation = log.partition("running build_ext")[2].partition("installing to")[0]
        sys.exit(f"{compilation}\nThe extension does not compile for {platform}.")
    [wheel] = folder.glob("*.whl")
    if platform.startswith("musllinux"):
        rename_musl(wheel, TARGETS[platform].partition("-")[0])
    run_tool("abi3audit", "--strict", wheel)
    report = run_tool("auditwheel", "show", wheel)
    if not re.search(rf'platform\s+tag:\s+"{platform}"', report):
        sys.exit(f"{report}\n{wheel.name} does not conform to its tag.")
    return wheel


def add_prebuilt(packages: Path) -> None:
    """Add this checkout's compiled kernels, bundled scripts and collected static files to an unpacked server wheel."""
    home = packages / "phlareweb" / "server" / "home"
    subprocess.run([sys.executable, "manage.py", "compile_kernels"], cwd=ROOT, check=True)
    for module in kernel_cache.kernel_modules():
        if (cached := kernel_cache.folder(kernel_cache.source_file(module))) is None:
            sys.exit("No folder for the kernel cache is writable: set NUMBA_CACHE_DIR.")
        shutil.copytree(cached, packages / kernel_cache.SHIPPED / cached.name, ignore=shutil.ignore_patterns("*.tmp*"))
    write_bundles(home / "static", home / "prebuilt" / "bundles")
    with tempfile.TemporaryDirectory() as data_dir:
        environment = os.environ | {"PHLARE_DATA_DIR": data_dir, "DJANGO_SETTINGS_MODULE": "phlareweb.settings"}
        subprocess.run([sys.executable, "manage.py", "collect_static"], cwd=ROOT, env=environment, check=True)
        pack_collected(Path(data_dir, "static"), home / "prebuilt" / "static")


def build_server_wheel(output: Path) -> Path:
    """Build the server's wheel with the prebuilt files, into the empty folder ``output``."""
    with tempfile.TemporaryDirectory() as folder:
        run_tool("build", "--wheel", "--outdir", folder, ROOT / "server")
        run_tool("wheel", "unpack", "--dest", folder, *Path(folder).glob("*.whl"))
        [metadata] = Path(folder).glob("*/*.dist-info/WHEEL")
        unpacked = metadata.parents[1]
        add_prebuilt(unpacked)
        python = f"cp{sys.version_info.major}{sys.version_info.minor}"
        tag = f"{python}-{python}-linux_{os.uname().machine}"
        metadata.write_text(metadata.read_text().replace("py3-none-any", tag))
        run_tool("wheel", "pack", "--dest-dir", output, unpacked)
    [built] = output.iterdir()
    return built


def main(output: Path) -> None:
    """Build each wheel from a fresh copy of the source distribution, so that no other target's files get into it."""
    output.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        run_tool("build", "--sdist", "--outdir", folder, ROOT)
        [sdist] = folder.glob("*.tar.gz")
        headers = copy_headers(folder / "include")
        for platform in TARGETS:
            print(shutil.copy(build_wheel(sdist, headers, platform, folder / platform), output), flush=True)
        [own] = (folder / f"manylinux_2_17_{os.uname().machine}").glob("*.whl")
        (folder / "server").mkdir()
        shutil.rmtree(output / "server", ignore_errors=True)  # it is installed with a wildcard
        (output / "server").mkdir()
        for wheel in (own, build_server_wheel(folder / "server")):
            print(shutil.copy(wheel, output / "server"))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
