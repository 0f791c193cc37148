"""Pyroscope's Java agent, and the program that it profiles."""

from __future__ import annotations

from pathlib import Path

from tests.support.clients.toolchains import maven_jar

#: The agent's artifact in Maven's repository.
AGENT = "io.pyroscope:agent:2.9.2"
AGENT_SHA256 = "ad738199a90734f7b8392bae1ab892027d411acb953ef1f00cd6e8e7c669ff8f"
SOURCE = Path(__file__).resolve().parents[2] / "integration" / "clients" / "programs" / "java_app" / "JavaApp.java"

SECONDS = 12.0
#: The program uses five times as much on any machine; less than this means that the profiler did not work.
MIN_CPU_NS = SECONDS * 1e9 / 20


def agent_jar() -> Path:
    return maven_jar(AGENT, AGENT_SHA256)
