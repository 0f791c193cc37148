"""Builds a Dockerfile without a container engine: debootstrap makes the base, and each step runs in a chroot.

Needs root. Only the instructions that deploy/compose/Dockerfile uses are supported; any other one is an error.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from string import Template

from tests.support.agent.interpreters import interpreter

_DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_BASE = re.compile(r"(?:debian:|python:(?P<python>[\d.]+)-(?:slim-)?)(?P<release>[a-z]+)(?:-slim)?")
HOST_CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"
#: Their copy in a base image.
CERTIFICATES = "/etc/host-certificates.crt"
#: Of pip, uv and Bun.
_CERTIFICATE_VARIABLES = ("PIP_CERT", "SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS")


@dataclass
class Image:
    """A root file system, and the settings with which a container starts in it."""

    root: Path
    environment: dict[str, str] = field(default_factory=lambda: {"PATH": _DEFAULT_PATH})
    workdir: str = "/"
    user: str = "0:0"
    entrypoint: list[str] = field(default_factory=list)
    command: list[str] = field(default_factory=list)


def chrooted(image: Image, root: Path, command: Sequence[str], environment: Mapping[str, str]) -> list[str]:
    """Return a command line that runs ``command`` in ``root`` with the user, folder and variables of the image."""
    variables = [f"{name}={value}" for name, value in {**image.environment, **environment}.items()]
    return ["chroot", f"--userspec={image.user}", str(root), "env", "-i", "-C", image.workdir, *variables, *command]


def isolated(image: Image, root: Path, command: Sequence[str], environment: Mapping[str, str], setup: str) -> list[str]:
    """Return a command line that runs ``command`` as process 1 in ``root``, with its own mounts.

    ``setup`` is a shell command that runs first, as root and outside the chroot.
    """
    inside = chrooted(image, root, command, environment)
    script = (
        f"{setup} && mount -t proc proc {root}/proc && mount --rbind /dev {root}/dev"
        f" && mount -t tmpfs -o size=64m shm {root}/dev/shm && exec {shlex.join(inside)}"
    )
    return ["unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-c", script]


def build(dockerfile: str, context: Path, root: Path) -> Image:
    """Execute the text of a Dockerfile in the new folder ``root``. Raises CalledProcessError if a step fails."""
    image = Image(root)
    for line in dockerfile.replace("\\\n", "").splitlines():
        instruction, _, rest = line.strip().partition(" ")
        match instruction:
            case "" | "#" | "ARG" | "EXPOSE" | "STOPSIGNAL":
                pass
            case "FROM":
                bootstrap(rest, root)
            case "ENV":
                image.environment |= _assignments(rest, image)
            case "WORKDIR":
                image.workdir = rest
                Path(f"{root}{rest}").mkdir(parents=True, exist_ok=True)
            case "USER":
                image.user = rest
            case "COPY":
                *sources, target = rest.split()
                for source in sources:
                    _copy(context / source, root / Path(image.workdir, target).relative_to("/"))
            case "RUN":
                run_step(image, rest)
            case "ENTRYPOINT":
                image.entrypoint = json.loads(rest)
            case "CMD":
                image.command = json.loads(rest)
            case _:
                raise ValueError(f"{instruction} is not supported")
    return image


def bootstrap(base: str, root: Path) -> None:
    """Make the root file system of a Debian image, or of a Python image on Debian, in a new folder.

    The Python is conda-forge's, which ``make pythons`` installs.
    """
    image = _BASE.fullmatch(base)
    if image is None:
        raise ValueError(f"{base} is not a Debian image")
    subprocess.run(["debootstrap", "--variant=minbase", image["release"], root], check=True)
    if image["python"]:
        shutil.copytree(Path(interpreter(image["python"])).parents[1], root / "opt/python", symlinks=True)
        for name in ("python3", f"python{image['python']}"):
            (root / "usr/local/bin" / name).symlink_to(f"/opt/python/bin/{name}")
    # As in Debian's images, packages do not start their services.
    policy = root / "usr/sbin/policy-rc.d"
    policy.write_text("#!/bin/sh\nexit 101\n")
    policy.chmod(0o755)
    for name in ("hosts", "resolv.conf"):
        shutil.copyfile(f"/etc/{name}", root / "etc" / name)
    shutil.copyfile(HOST_CERTIFICATES, f"{root}{CERTIFICATES}")


def _assignments(text: str, image: Image) -> dict[str, str]:
    pairs = (word.partition("=") for word in shlex.split(text))
    return {name: Template(value).substitute(image.environment) for name, _, value in pairs}


def _copy(source: Path, target: Path) -> None:
    if source.is_dir():
        shutil.copytree(source, target, ignore=shutil.ignore_patterns("__pycache__"))
    else:
        shutil.copy(source, target)


def run_step(image: Image, script: str) -> None:
    """Run one step. Downloads use the host's proxy and certificates, which a company network may require."""
    proxies = {name: value for name, value in os.environ.items() if name.lower() in ("http_proxy", "https_proxy")}
    environment = proxies | dict.fromkeys(_CERTIFICATE_VARIABLES, CERTIFICATES)
    subprocess.run(isolated(image, image.root, ["sh", "-c", script], environment, "true"), check=True)
