"""Burns CPU in one function for a few seconds, and writes the CPU and wall time to ``did.json``."""

import json
import os
import time
from pathlib import Path


def burn(seconds: float) -> None:
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        number = 0
        while number < 100_000:
            number += 1


def keep() -> list[bytes]:
    return [bytes(1_000_000) for _ in range(50)]


if server := os.environ.get("PYROSCOPE_SERVER_ADDRESS"):
    import pyroscope

    pyroscope.configure(application_name=os.environ["PYROSCOPE_APPLICATION_NAME"], server_address=server)

cpu, wall = time.thread_time_ns(), time.monotonic_ns()
burn(float(os.environ["BURN_SECONDS"]))
did = {"cpu": time.thread_time_ns() - cpu, "wall": time.monotonic_ns() - wall, "bytes": sum(map(len, keep()))}
Path("did.json").write_text(json.dumps(did), encoding="utf-8")
if server:
    pyroscope.shutdown()
