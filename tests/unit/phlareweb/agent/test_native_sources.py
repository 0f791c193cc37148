"""The structure of the C extension's sources."""

from __future__ import annotations

import re
from pathlib import Path

from phlareweb.agent.decoding import events

FOLDER = Path(events.__file__).parents[1] / "native"
SOURCES = {path: path.read_text("utf-8") for path in FOLDER.glob("*.[ch]")}


def test_a_file_includes_only_lower_layers() -> None:
    rows = re.findall(r"^\| (\d+) \| (.*?) \|", (FOLDER / "README.md").read_text("utf-8"), re.MULTILINE)
    layers = {name: int(layer) for layer, names in rows for name in re.findall(r"\w+", names)}
    includes = [(path.stem, name) for path, text in SOURCES.items() for name in re.findall(r'#include "(\w+)', text)]

    assert layers.keys() == {path.stem for path in SOURCES}
    assert [(file, name) for file, name in includes if name != file and layers[name] >= layers[file]] == []


def test_no_file_needs_the_kernel_headers_that_musl_lacks() -> None:
    assert [path.name for path, text in SOURCES.items() if re.search("#include <(linux|asm)", text)] == []


def test_the_decoder_has_the_same_event_kinds() -> None:
    names = re.findall(r"EVENT_(\w+),", SOURCES[FOLDER / "log.h"])

    assert [getattr(events, name) for name in names] == list(range(events.DUMP_TASKS_END + 1))
