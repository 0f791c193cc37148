"""Installs the profiler as a user would."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from tests.integration.agent.receiver import environment
from tests.support.cluster.cluster import ROOT


def installed(folder: Path, python: str, **variables: str) -> Path:
    """Return a folder into which the pip of ``python`` has installed the project."""
    generated = shutil.ignore_patterns(".*", "*.so", "*.egg-info", "__pycache__", "build", "data", "docs", "tests")
    source = shutil.copytree(ROOT, folder / "source", ignore=generated)
    command = [python, "-m", "pip", "install", "--quiet", "--no-compile", "--target", folder / "site", source]
    subprocess.run(command, env=environment(PYTHONPATH="", **variables), check=True)
    return folder / "site"
