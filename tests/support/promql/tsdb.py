"""TSDB blocks that Prometheus' own tool makes."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

PROMTOOL = shutil.which("promtool")


def blocks_of(text: str, folder: Path, *options: str) -> list[Path]:
    """Return the blocks with the samples of some OpenMetrics text, which are made in ``folder / "data"``."""
    (folder / "samples.txt").write_text(text)
    command = [str(PROMTOOL), "tsdb", "create-blocks-from", "openmetrics", *options, "samples.txt", "data"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    return sorted(path.parent for path in folder.glob("data/*/meta.json"))


def crc32c(data) -> int:
    """Return the checksum that the files of a block have."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (crc & 1) * 0x82F63B78
    return crc ^ 0xFFFFFFFF
