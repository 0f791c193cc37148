"""Requests one service and range from any kind of view, and reads the numbers in their text."""

from __future__ import annotations

import json
import re
from dataclasses import dataclass
from typing import Any, NamedTuple

from click.testing import CliRunner

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.toolbox import Tools
from ingest.profiles.tenant import DEFAULT_TENANT
from phlareweb.cli.main import cli
from phlareweb.common.profiles.call_types import CPU_TIME
from tests.support.agreement.ledger import REGION, Figure, Range
from tests.support.model.in_process import InProcessDeployment
from tests.support.site.page_text import html_of

_UNITS = {
    "": 1, "%": 0.01, "/s": 1, "/min": 1 / 60, "/h": 1 / 3600, "MiB": 2**20,
    "ns": 1e-9, "ms": 1e-3, "s": 1, "min": 60, "h": 3600,
}  # fmt: skip
#: A number with its unit, as the views print it.
NUMBER = rf"[\d,]+(?:\.\d+)?(?: ?(?:{'|'.join(sorted(filter(None, _UNITS), key=len, reverse=True))})(?![a-z]))?"


class Rounded(NamedTuple):
    """A number that a view has rounded. The true value differs by at most ``error``."""

    value: float
    error: float

    def times(self, factor: float | Rounded) -> Rounded:
        other = factor if isinstance(factor, Rounded) else Rounded(factor, 0)
        product = self.value * other.value
        return Rounded(product, (self.value + self.error) * (other.value + other.error) - product)


def rounded(text: str) -> Rounded | None:
    """Parse a number such as ``17.4 %``, in base units. Returns None for anything else, such as a dash."""
    match = re.fullmatch(r"([\d,]+)(?:\.(\d+))? ?(\S*)", text.strip())
    if match is None:
        return None
    whole, decimals, unit = match.groups("")
    return Rounded(float(f"{whole.replace(',', '')}.{decimals}"), 0.5 / 10 ** len(decimals)).times(_UNITS[unit])


def find(pattern: str, text: str) -> Rounded | None:
    """Return the first number that stands in the place of ``#`` in a regular expression."""
    match = re.search(pattern.replace("#", f"({NUMBER})"), text)
    return match and rounded(match[1])


class Reading(NamedTuple):
    """What a view shows."""

    figure: Figure
    shown: float | Rounded | str | None
    release: str = ""  #: empty if the figure covers all releases

    def agrees_with(self, true: float | str | None) -> bool:
        if isinstance(self.shown, str | None) or isinstance(true, str | None):
            return self.shown == true
        value, error = self.shown if isinstance(self.shown, Rounded) else (self.shown, 0)
        return abs(value - true) <= error + 1e-6 * true


@dataclass(frozen=True)
class Probe:
    """Commands need ``Server.request`` to be routed to the deployment."""

    deployment: InProcessDeployment
    service: str
    times: Range
    release: str  #: the one that runs at the end
    is_server: bool
    is_running: bool  #: at the end of the range
    region: str = ""  #: a filter, for the views in ``FILTERED``

    @property
    def selector(self) -> str:
        return f'{{service_name="{self.service}",{self._matcher}}}'.replace(",}", "}")

    @property
    def _matcher(self) -> str:
        return self.region and f'{REGION}="{self.region}"'

    @property
    def cpu(self) -> dict[str, str]:
        """The parameters that select the service's CPU time."""
        return {"query": self.selector, "profile_type": CPU_TIME.id}

    @property
    def sides(self) -> dict[str, object]:
        """The parameters of a comparison of the service's CPU time with that of the time before."""
        from_ms, until_ms = self.times
        left = {"left_query": self.selector, "left_from": 2 * from_ms - until_ms, "left_until": from_ms}
        right = {"right_query": self.selector, "right_from": from_ms, "right_until": until_ms}
        return {**left, **right, "profile_type": CPU_TIME.id}

    def get(self, path: str, **parameters: object) -> bytes:
        common = {"from": self.times.from_ms, "until": self.times.until_ms}
        only_region = {"query": f"{{{self._matcher}}}"} if self.region else {}
        return self.deployment.get(path, common | only_region | parameters)

    def api(self, resource: str, **parameters: object) -> Any:
        return json.loads(self.get(f"/api/v1/{resource}", **parameters))

    def page(self, path: str, **parameters: object) -> str:
        return html_of(self.get(path, **parameters))

    def tool(self, name: str, **arguments: str) -> str:
        times = {"from": str(self.times.from_ms), "until": str(self.times.until_ms)}
        result = Tools(Caller((DEFAULT_TENANT,), False, "", self.deployment.now_ns()), "").call(name, times | arguments)
        return result["content"][0]["text"]

    def command(self, *arguments: str) -> str:
        server = [f"--data={self.deployment.bucket}" if arguments[0] == "sql" else "--url=http://profiles.example"]
        times = [f"--from={self.times.from_ms}", f"--until={self.times.until_ms}"]
        return CliRunner().invoke(cli, [*arguments, *server, *times], catch_exceptions=False).stdout
