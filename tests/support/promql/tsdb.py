"""Creates TSDB blocks with ``promtool``."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

PROMTOOL = shutil.which("promtool")


def blocks_of(text: str, folder: Path, *options: str) -> list[Path]:
    """Create blocks from OpenMetrics text in ``folder / "data"``, and return their directories."""
    (folder / "samples.txt").write_text(text)
    command = [str(PROMTOOL), "tsdb", "create-blocks-from", "openmetrics", *options, "samples.txt", "data"]
    subprocess.run(command, cwd=folder, check=True, capture_output=True)
    return sorted(path.parent for path in folder.glob("data/*/meta.json"))


def crc32c(data) -> int:
    """Return the CRC-32C checksum, as used in the files of a block."""
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = (crc >> 1) ^ (crc & 1) * 0x82F63B78
    return crc ^ 0xFFFFFFFF
