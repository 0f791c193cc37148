"""Takes the server's version and pins from the files that a checkout uses."""

import tomllib
from pathlib import Path
from typing import Any

from hatchling.metadata.plugin.interface import MetadataHookInterface


class CheckoutMetadata(MetadataHookInterface):
    def update(self, metadata: dict[str, Any]) -> None:
        checkout = Path(self.root).parent
        metadata["version"] = tomllib.loads((checkout / "pyproject.toml").read_text("utf-8"))["project"]["version"]
        lines = (checkout / "requirements.txt").read_text("utf-8").splitlines()
        metadata["dependencies"] = [line for line in lines if line and not line.startswith("#")]
