"""A folder in which one profiler is installed and run."""

import json
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlencode

from tests.support.clients.toolchains import QUICK_GO, java_classes, require
from tests.support.cluster.cluster import Cluster, clean_environment

HERE = Path(__file__).parent
SECONDS = 3


@dataclass
class Desk:
    """An empty folder with the programs, in which one profiler is installed and run."""

    folder: Path
    cluster: Cluster
    service: str
    version: str = ""

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.cluster.port}"

    @property
    def to_pyroscope(self) -> dict[str, str]:
        return {"PYROSCOPE_SERVER_ADDRESS": self.url, "PYROSCOPE_APPLICATION_NAME": self.service}

    @property
    def to_datadog(self) -> dict[str, str]:
        return {
            "DD_TRACE_AGENT_URL": self.url,
            "DD_SERVICE": self.service,
            "DD_PROFILING_ENABLED": "true",
            "DD_INSTRUMENTATION_TELEMETRY_ENABLED": "false",
            "DD_CRASHTRACKING_ENABLED": "false",
        }

    def run(self, *command: str, **variables: str) -> str:
        environment = {**clean_environment(), "BURN_SECONDS": str(SECONDS), **variables}
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"{' '.join(command)}: {(done.stdout + done.stderr)[-2000:]}"
        return done.stdout.strip()

    def pip(self, package: str, *more: str) -> None:
        self.run(sys.executable, "-m", "venv", "--without-pip", ".")
        self.run(sys.executable, "-m", "pip", "--python=bin/python", "install", "--no-compile", package, *more)
        self.version = self.run("bin/python", "-c", f"import importlib.metadata as m; print(m.version({package!r}))")

    def npm(self, package: str) -> None:
        """Install the newest release that supports this Node.js. An incompatible release would silently do nothing."""
        self.run(require("npm"), "install", "--prefix=.", "--no-audit", "--no-fund", package)
        self.version = json.loads((self.folder / "node_modules" / package / "package.json").read_bytes())["version"]

    def maven(self, artifact: str) -> Path:
        self.run(
            require("mvn"), "-q", "-B", "-U", "dependency:copy", f"-Dartifact={artifact}:RELEASE", "-DoutputDirectory=."
        )
        (jar,) = self.folder.glob("*.jar")
        self.version = jar.stem.removeprefix(f"{artifact.partition(':')[2]}-")
        return jar

    def go(self, source: str, module: str = "") -> None:
        for other in self.folder.glob("with_*.go"):
            if other.name != source:
                other.unlink()
        go = require("go")
        self.run(go, "mod", "init", "burn")
        self.run(go, "get", ".")
        self.run(go, "build", ".", **QUICK_GO)
        arguments = ("list", "-m", "-f", "{{.Version}}", module) if module else ("env", "GOVERSION")
        self.version = self.run(go, *arguments).lstrip("gov")

    def java(self, *options: str, **variables: str) -> None:
        self.run(require("java"), *options, "-cp", str(java_classes(HERE / "Burn.java")), "Burn", **variables)

    def upload(self, file: str = "profile", **parameters: str) -> None:
        query = urlencode({"service_name": self.service, "time": "now", **parameters})
        status, body, _ = self.cluster.request("POST", f"/api/v1/upload?{query}", (self.folder / file).read_bytes())
        assert status == 200, body
