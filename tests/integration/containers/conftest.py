"""The image of deploy/, built without a container engine."""

import os
import shutil
from collections.abc import Iterator

import pytest

from tests.support.cluster.launcher import ROOT
from tests.support.hosts.images import Image, build

#: These tests download Debian and compile all kernels, which takes ten minutes: ``make containers`` runs them.
collect_ignore_glob = [] if os.environ.get("PHLARE_CONTAINERS") else ["test_*.py"]


@pytest.fixture(scope="session")
def image(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Image]:
    dockerfile = (ROOT / "deploy" / "compose" / "Dockerfile").read_text(encoding="utf-8")
    built = build(dockerfile, ROOT, tmp_path_factory.mktemp("image") / "root")
    yield built
    shutil.rmtree(built.root)
