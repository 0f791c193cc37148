"""Imported modules are mapped to the distributions and versions that ``importlib.metadata`` reports."""

from __future__ import annotations

import base64
import hashlib
import os
import re
import sysconfig
from importlib import metadata
from pathlib import Path

import pytest

from phlareweb.agent.delivery.distributions import REPEAT_SECONDS, PackageInventories, find_distributions
from phlareweb.agent.delivery.profiles import ProcessProfile
from phlareweb.agent.delivery.protocol import Destination, ProcessMessage, Request
from phlareweb.agent.delivery.source_files import SourceRequest
from phlareweb.agent.schemas import CPU, IMPORTS

SITE = sysconfig.get_path("purelib")


def install(folder: Path, metadata_folder: str, *files: str) -> None:
    for file in (*files, f"{metadata_folder}/RECORD"):
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text("".join(f"{name},,\n" for name in files), "utf-8")


def test_the_versions_are_those_of_the_installed_distributions() -> None:
    modules, providers = ["django", "yaml", "rest_framework", "six"], metadata.packages_distributions()
    expected = {
        (re.sub("[-_.]+", "-", name).lower(), metadata.version(name), f"{SITE}/{module}")
        for module in modules
        for name in providers[module]
    }

    assert set(find_distributions([*modules, "not_installed"], ["/nonexistent", SITE])) == expected


def test_each_part_of_a_namespace_has_its_own_distribution(tmp_path: Path) -> None:
    install(tmp_path, "protobuf-5.1.dist-info", "google/protobuf/__init__.py", "google/protobuf/json/a.py")
    install(tmp_path, "google_auth-2.0rc1.dist-info", "google/auth/__init__.py")
    install(tmp_path, "googletrans-1.dist-info", "googletrans/__init__.py")

    assert sorted(find_distributions(["google"], [str(tmp_path)])) == [
        ("google-auth", "2.0rc1", f"{tmp_path}/google/auth"),
        ("protobuf", "5.1", f"{tmp_path}/google/protobuf"),
    ]


def test_a_placeholder_does_not_provide_the_module_of_its_name(tmp_path: Path) -> None:
    install(tmp_path, "bs4-0.0.2.dist-info")
    install(tmp_path, "beautifulsoup4-4.12.dist-info", "bs4/__init__.py")

    assert list(find_distributions(["bs4"], [str(tmp_path)])) == [("beautifulsoup4", "4.12", f"{tmp_path}/bs4")]


@pytest.mark.parametrize("name", ["parcel", "python_parcel"])
@pytest.mark.parametrize(("content", "versions"), [("1.0", ["1.0"]), ("2.0", ["2.0"]), ("edited", [])])
def test_stale_metadata_is_ignored(tmp_path: Path, name: str, content: str, versions: list[str]) -> None:
    (tmp_path / "parcel.py").write_text(content)
    for version in ("1.0", "2.0"):
        digest = base64.urlsafe_b64encode(hashlib.sha256(version.encode()).digest()).decode().rstrip("=")
        (folder := tmp_path / f"{name}-{version}.dist-info").mkdir()
        (folder / "RECORD").write_text(f"parcel.py,sha256={digest},3\n")

    assert [version for _, version, _ in find_distributions(["parcel"], [str(tmp_path)])] == versions


def test_a_module_of_the_project_hides_an_installed_one_but_a_script_does_not(tmp_path: Path) -> None:
    (tmp_path / "yaml.py").touch()
    (tmp_path / "celery").touch()

    assert [name for name, _, _ in find_distributions(["yaml", "celery"], [str(tmp_path), SITE])] == ["celery"]


def test_a_release_is_reported_once_per_interval_with_the_versions_that_it_imported(tmp_path: Path) -> None:
    def process(pid: int) -> ProcessMessage:
        return ProcessMessage(pid, 1, Destination("", "", "", 15), "shop", (), [], Request.NOTHING)

    def imports(module: str) -> ProcessProfile:
        labels = ("python", "3.12.1"), ("folder", str(tmp_path))
        return ProcessProfile(IMPORTS, 0, 1, {(((module, "", 0),), labels): [1]})

    def reported(pid: int, now: float) -> list[str]:
        profiles = inventories.due_profiles(process(pid), ProcessProfile(CPU, 0, 1, {}), now)
        return [stack[0][0] for profile in profiles for stack, _ in profile.samples]

    install(tmp_path, "cart-1.0.dist-info", "cart/__init__.py")
    install(tmp_path, "tax-2.0.dist-info", "tax/__init__.py")
    inventories, source = PackageInventories(), SourceRequest(0, os.geteuid(), os.getegid())
    inventories.add(process(1)._replace(profiler="1.2"), source, imports("cart"))
    (tmp_path / "cart-1.0.dist-info").rename(tmp_path / "cart-1.1.dist-info")

    assert [reported(2, 10), reported(1, 11)] == [["[profiler] 1.2", "Python 3.12.1", "cart 1.0"], []]
    assert reported(1, 10 + REPEAT_SECONDS) == ["[profiler] 1.2", "Python 3.12.1", "cart 1.0"]
    inventories.add(process(2)._replace(profiler="1.2"), source, imports("tax"))
    assert reported(1, 11 + REPEAT_SECONDS) == ["[profiler] 1.2", "Python 3.12.1", "cart 1.0", "tax 2.0"]
