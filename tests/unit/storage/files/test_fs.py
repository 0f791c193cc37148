"""Files are written atomically, and any string can be escaped as a file name."""

import errno
import re
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from ingest.storage.files.fs import (
    MAX_COMPONENT_BYTES,
    TMP_SUFFIX,
    directory_bytes,
    escape_component,
    free_bytes,
    fsync_file,
    is_full,
    remove_leftovers,
    rename_durably,
    unescape_component,
    write_file_durably,
)
from tests.support.storage.faulty_files import FaultyFiles


@pytest.mark.parametrize("data", [b"new", [b"n", b"", memoryview(b"ew")], (piece for piece in (b"ne", b"w"))])
def test_durable_write_syncs_the_file_before_the_rename(tmp_path: Path, data: object) -> None:
    path = tmp_path / "state"
    path.write_bytes(b"old and longer")
    files = FaultyFiles()
    write_file_durably(path, data, files)  # type: ignore[arg-type]
    assert path.read_bytes() == b"new"
    assert [each for each in files.calls if each != "writev"] == ["create", "sync", "replace", "open", "sync"]
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.parametrize("method", ["create", "writev", "sync", "replace"])
def test_a_write_that_fails_leaves_the_old_content(tmp_path: Path, method: str) -> None:
    path = tmp_path / "state"
    path.write_bytes(b"old")
    files = FaultyFiles()
    files.failing[method] = errno.EIO
    with pytest.raises(OSError, match="Input/output"):
        write_file_durably(path, b"new", files)
    assert path.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.parametrize("room_bytes", [0, 1, 2])
def test_a_full_disk_leaves_the_old_content_and_nothing_half_written(tmp_path: Path, room_bytes: int) -> None:
    path = tmp_path / "state"
    path.write_bytes(b"old")
    files = FaultyFiles()
    files.room_bytes = room_bytes
    with pytest.raises(OSError, match="No space") as caught:
        write_file_durably(path, b"new", files)
    assert is_full(caught.value)
    assert path.read_bytes() == b"old"
    assert list(tmp_path.iterdir()) == [path]


def test_a_directory_is_renamed_and_its_parent_flushed(tmp_path: Path) -> None:
    source = tmp_path / "block.tmp"
    source.mkdir()
    (source / "file").write_bytes(b"content")
    files = FaultyFiles()
    fsync_file(source / "file", files)
    rename_durably(source, tmp_path / "block", files)
    assert files.calls == ["open", "sync", "replace", "open", "sync"]
    assert (tmp_path / "block" / "file").read_bytes() == b"content"


def test_leftovers_are_removed_and_named_and_everything_else_stays(tmp_path: Path) -> None:
    (tmp_path / "block.tmp" / "inner").mkdir(parents=True)
    (tmp_path / "block.tmp" / "inner" / "file").write_bytes(b"x")
    (tmp_path / "file.tmp").write_bytes(b"x")
    (tmp_path / "block").mkdir()
    (tmp_path / "block" / "inside.tmp").write_bytes(b"not ours")
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside" / "kept").write_bytes(b"x")
    (tmp_path / "link.tmp").symlink_to(tmp_path / "outside")
    files = FaultyFiles()
    assert remove_leftovers(tmp_path, files=files) == ("block.tmp", "file.tmp", "link.tmp")
    assert files.calls[-2:] == ["open", "sync"], "else a removed name may come back after power loss"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["block", "outside"]
    assert (tmp_path / "outside" / "kept").exists(), "a link is removed, not what it points to"
    assert (tmp_path / "block" / "inside.tmp").exists()
    assert remove_leftovers(tmp_path) == ()
    assert remove_leftovers(tmp_path / "absent", TMP_SUFFIX) == ()


def test_directory_size_and_free_space(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "b").write_bytes(bytes(1000))
    (tmp_path / "c").write_bytes(bytes(24))
    assert directory_bytes(tmp_path) == 1024
    assert directory_bytes(tmp_path / "absent") == 0
    assert free_bytes(tmp_path) > 0


ANY_TEXT = st.text(st.characters(), max_size=90) | st.text("aA.%~/e0", max_size=12)


@pytest.mark.parametrize(
    ("text", "escaped"),
    [
        pytest.param("team-a_1", "team-a_1", id="plain text stays"),
        pytest.param("", "%empty", id="the empty text"),
        pytest.param(".", "%2e", id="a dot"),
        pytest.param("..", "%2e%2e", id="two dots"),
        pytest.param("a/b\\c", "a%2fb%5cc", id="separators"),
        pytest.param("A", "%41", id="capitals, for file systems that ignore case"),
        pytest.param("%empty", "%25empty", id="text that looks escaped"),
        pytest.param("x.tmp", "x%2etmp", id="a suffix that would make it a leftover"),
        pytest.param("é\0", "%c3%a9%00", id="UTF-8 and NUL"),
        pytest.param("\ud800", "%ed%a0%80", id="a lone surrogate"),
    ],
)
def test_texts_and_their_components(text: str, escaped: str) -> None:
    assert escape_component(text) == escaped
    assert unescape_component(escaped) == text


@given(ANY_TEXT)
@example("x" * MAX_COMPONENT_BYTES)
@example("x" * (MAX_COMPONENT_BYTES + 1))
@example("/" * 67)
def test_escaped_component_is_safe_bounded_and_reversible(text: str) -> None:
    component = escape_component(text)
    assert re.fullmatch(r"[a-z0-9_%~-]+", component)
    assert len(component) <= MAX_COMPONENT_BYTES
    back = unescape_component(component)
    assert back == text or (back is None and len(text.encode("utf-8", "surrogatepass")) * 3 > MAX_COMPONENT_BYTES)


@given(ANY_TEXT, ANY_TEXT)
def test_different_texts_have_components_that_differ_also_without_case(one: str, other: str) -> None:
    assert (escape_component(one).lower() == escape_component(other).lower()) == (one == other)


def test_long_texts_that_differ_only_at_the_end_differ() -> None:
    long = "tenant/" * 100
    components = {escape_component(long + end) for end in ("", "a", "b", "a" * 1000)}
    assert len(components) == 4
    assert all(component.startswith("tenant%2f") for component in components)
    assert all(unescape_component(component) is None for component in components)


@pytest.mark.parametrize(
    "strange", ["", ".", "..", "a.b", "A", "%", "%4", "%4G", "%61", "%2E", "%ff", "%~", "%~00", "a/b"]
)
def test_invalid_escaped_component_is_rejected(strange: str) -> None:
    with pytest.raises(ValueError, match="not an escaped"):
        unescape_component(strange)
