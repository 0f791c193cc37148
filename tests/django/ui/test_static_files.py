"""Collected static files have content-hashed names, and an outdated collection is not used."""

import gzip
import os
import re
from pathlib import Path

import pytest
from django.core.management import call_command
from pytest_django import Settings

from phlareweb.server.web import bundling, static_files
from phlareweb.server.web.static_files import StaticFilesMiddleware, StaticFilesStorage

NAME = "phlare/page.js"


@pytest.fixture
def sources(settings: Settings, tmp_path: Path) -> Path:
    """A project with one module, whose files have not been collected."""
    folder = tmp_path / "static"
    (folder / "phlare").mkdir(parents=True)
    (folder / NAME).write_text("export const one = [" + "1," * 1000 + "];\n")
    settings.STATICFILES_DIRS = [folder]
    settings.STATICFILES_FINDERS = ["django.contrib.staticfiles.finders.FileSystemFinder"]
    settings.STATIC_ROOT = tmp_path / "collected"
    settings.WHITENOISE_AUTOREFRESH = False
    return folder


def address() -> str:
    return str(StaticFilesStorage().url(NAME))


def test_files_that_were_not_collected_have_their_plain_names(sources: Path) -> None:
    assert not static_files.is_collected()
    assert address() == f"/static/{NAME}"


def test_collected_files_have_a_content_hash_and_are_gzipped(sources: Path, settings: Settings) -> None:
    call_command("collect_static")
    assert static_files.is_collected()
    found = address()
    assert re.fullmatch(r"/static/phlare/page\.[0-9a-f]{12}\.js", found)
    copy = Path(settings.STATIC_ROOT) / found.removeprefix("/static/")
    assert gzip.decompress(copy.with_name(f"{copy.name}.gz").read_bytes()) == copy.read_bytes()
    middleware = StaticFilesMiddleware(lambda _request: None)
    assert {found, f"/static/{NAME}"} <= set(middleware.files)


def test_shipped_files_are_unpacked_only_if_they_are_current(
    sources: Path, settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    call_command("collect_static")
    shipped_address = address()
    (settings.STATIC_ROOT / "from-the-wheel").touch()
    static_files.pack_collected(settings.STATIC_ROOT, tmp_path / "shipped")
    monkeypatch.setattr(static_files, "_SHIPPED", tmp_path / "shipped")
    settings.STATIC_ROOT = tmp_path / "installed"

    call_command("collect_static")
    assert address() == shipped_address
    assert (settings.STATIC_ROOT / "from-the-wheel").exists()

    (sources / NAME).write_text("export const two = 2;\n")
    call_command("collect_static")
    assert address() not in (shipped_address, f"/static/{NAME}")
    assert not (settings.STATIC_ROOT / "from-the-wheel").exists()


@pytest.mark.parametrize("change", ["content", "new file", "gone"])
def test_outdated_collected_files_are_not_used(sources: Path, change: str) -> None:
    call_command("collect_static")
    before = address()
    match change:
        case "content":
            (sources / NAME).write_text("export const two = 2;\n")
        case "new file":
            (sources / "phlare" / "new.js").write_text("")
        case _:
            (sources / NAME).unlink()
    assert not static_files.is_collected()
    assert address() == f"/static/{NAME}"
    if change == "content":
        call_command("collect_static")
        assert address() not in (before, f"/static/{NAME}")


def test_collected_files_are_used_regardless_of_modification_times(sources: Path) -> None:
    """An image that was pushed to a registry and pulled again has different file times."""
    call_command("collect_static")
    os.utime(sources / NAME, (1, 1))
    assert static_files.is_collected()


def test_the_shared_script_is_bundled_with_its_imports(sources: Path, settings: Settings) -> None:
    folder = sources / "phlare"
    (folder / "main.js").write_text("// Of all pages.\nimport { one } from './page.js';\nconsole.log(one.length);\n")
    (folder / "theme.js").write_text("const colours = 2; // no variable of the page\nconsole.log(colours);\n")
    call_command("collect_static")
    sent = {
        name: Path(settings.STATIC_ROOT, StaticFilesStorage().stored_name(name)).read_text()
        for name in ("phlare/main.js", "phlare/theme.js")
    }
    assert "Of all pages" not in sent["phlare/main.js"]
    assert "import" not in sent["phlare/main.js"]
    assert "1,1,1" in sent["phlare/main.js"]
    assert sent["phlare/theme.js"].startswith("(()=>{")


def test_the_name_of_the_shared_script_changes_with_its_imports(sources: Path) -> None:
    (sources / "phlare" / "main.js").write_text("import { one } from './page.js';\nconsole.log(one);\n")
    names = set()
    for number in "12":
        (sources / NAME).write_text(f"export const one = {number};\n")
        call_command("collect_static")
        names.add(StaticFilesStorage().url("phlare/main.js"))
    assert len(names) == 2
    assert "/static/phlare/main.js" not in names


@pytest.mark.parametrize("lack", ["no wheel", "cannot run", "another system's", "says no"])
def test_without_a_bundler_modules_are_served_unchanged(
    sources: Path, settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lack: str
) -> None:
    program = tmp_path / "bun"
    match lack:
        case "cannot run":
            program.write_text("#!/bin/sh\n")
        case "another system's":
            program.write_bytes(b"\x7fELF of something else")
            program.chmod(0o755)
        case "says no":
            program.write_text("#!/bin/sh\necho nonsense; exit 3\n")
            program.chmod(0o755)
    monkeypatch.setattr(bundling, "_program", lambda: None if lack == "no wheel" else program)
    text = "import { one } from './page.js';\nconsole.log(one);\n"
    (sources / "phlare" / "main.js").write_text(text)
    call_command("collect_static")
    assert static_files.is_collected()
    assert Path(settings.STATIC_ROOT, StaticFilesStorage().stored_name("phlare/main.js")).read_text() == text
    assert Path(settings.STATIC_ROOT, NAME).read_text() == (sources / NAME).read_text()


def test_shipped_bundles_need_no_bundler_and_are_ignored_when_stale(
    sources: Path, settings: Settings, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def sent() -> list[str]:
        call_command("collect_static")
        stored = map(StaticFilesStorage().stored_name, bundling.BUNDLES | bundling.ON_DEMAND)
        return [Path(settings.STATIC_ROOT, name).read_text() for name in stored]

    for name in bundling.BUNDLES | bundling.ON_DEMAND:
        (sources / name).parent.mkdir(parents=True, exist_ok=True)
        (sources / name).write_text(f"import {{ one }} from '{sources / NAME}';\nconsole.log(one);\n")
    bundling.write_bundles(sources, tmp_path / "shipped")
    monkeypatch.setattr(bundling, "_SHIPPED", tmp_path / "shipped")
    monkeypatch.setattr(bundling, "_program", lambda: None)
    assert all("1,1,1" in script for script in sent())
    (sources / NAME).write_text("export const one = 2;\n")
    assert all(script.startswith("import") for script in sent())


def test_an_invalid_script_does_not_block_other_files(sources: Path, settings: Settings) -> None:
    (sources / "phlare" / "main.js").write_text("import { one } from './nowhere.js';\n")
    call_command("collect_static")
    assert Path(settings.STATIC_ROOT, StaticFilesStorage().stored_name("phlare/main.js")).is_file()


def test_static_files_work_without_collection(sources: Path) -> None:
    assert f"/static/{NAME}" in StaticFilesMiddleware(lambda _request: None).files


def test_collected_files_are_served_by_both_of_their_names(sources: Path) -> None:
    call_command("collect_static")
    served = StaticFilesMiddleware(lambda _request: None).files
    assert {f"/static/{NAME}", StaticFilesStorage().url(NAME)} <= set(served)
