"""An output file replaces the old one only when it is complete, and only one of its own format."""

from __future__ import annotations

import errno
import gzip
import io
import os
import resource
import stat
import tarfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from phlareweb.cli.query import FORMATS
from phlareweb.host.file_replacement import replace_file
from phlareweb.host.output_files import SAVED_RUN, write_output

RUN = gzip.compress(b'{"format":"phlareweb run","version":1}')


def archive() -> bytes:
    with io.BytesIO() as content:
        with tarfile.open(fileobj=content, mode="w:gz") as file:
            file.add(__file__, "job.py")
        return content.getvalue()


OTHER_FILES = {
    "job.py": b"workers = 4\n",
    "__init__.py": b"",
    "job": b"#!/usr/bin/env python\nprint(1)\n",
    "settings.ini": b"workers = 4\n",
    "index.html": b"<!DOCTYPE html>\n<html>{% block content %}{% endblock %}</html>",
    "README.md": b"# shop: a service\n\nHow to run it\n",
    "package.json": b'{"name": "shop"}',
    "orders.csv": b"id,total\n1,2\n",
    "backup.tar.gz": archive(),
    "main.run": RUN,
}


@contextmanager
def file_size_limit(size_bytes: int) -> Iterator[None]:
    before = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (size_bytes, before[1]))
    try:
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, before)


@pytest.mark.parametrize("format_name", [*FORMATS, "markdown", SAVED_RUN])
def test_no_format_replaces_a_file_of_another(tmp_path: Path, format_name: str) -> None:
    for name, content in OTHER_FILES.items():
        if (format_name, content) != (SAVED_RUN, RUN):
            (tmp_path / name).write_bytes(content)
            with pytest.raises(FileExistsError, match="choose another name"):
                write_output(tmp_path / name, b"new", format_name)
            assert (tmp_path / name).read_bytes() == content


@pytest.mark.parametrize("is_mount_point", [False, True])
def test_a_failed_write_leaves_the_old_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_mount_point: bool
) -> None:
    def reject(*_arguments: object) -> None:
        raise OSError(errno.EBUSY, "Device or resource busy")

    if is_mount_point:
        monkeypatch.setattr("phlareweb.host.file_replacement._write_and_rename", reject)
    (path := tmp_path / "main.run").write_bytes(RUN)

    with pytest.raises(OSError, match="too large"), file_size_limit(1 << 20):
        write_output(path, bytes(2 << 20), SAVED_RUN)
    assert (list(tmp_path.iterdir()), path.read_bytes()) == ([path], RUN)

    write_output(path, b"short", SAVED_RUN)
    assert (path.read_bytes(), stat.S_IMODE(path.stat().st_mode)) == (b"short", 0o600)


def test_links_modes_and_devices_stay_what_they_are(tmp_path: Path) -> None:
    (target := tmp_path / "target").touch()
    target.chmod(0o640)
    (link := tmp_path / "link").symlink_to(target)
    os.mkfifo(pipe := tmp_path / "pipe")

    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        for path in (link, pipe):
            replace_file(path, b"new")
        assert reader.read() == b"new"

    assert (link.is_symlink(), target.read_bytes(), stat.S_IMODE(target.stat().st_mode)) == (True, b"new", 0o640)
