"""A site with profiles of running calls, deaths and runs."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ingest.api.mcp.arguments import Caller
from ingest.api.mcp.toolbox import Tools
from ingest.profiles.tenant import DEFAULT_TENANT
from tests.support.findings.simulated_process import SimulatedProcess
from tests.support.model.deployment import INGESTERS
from tests.support.model.in_process import InProcessDeployment, in_process
from tests.support.model.workload import DAY_MS
from tests.support.singletons import override
from tests.support.site.call_requests import START_MS, push
from tests.support.site.fakes import FixedInbox
from tests.support.site.page_text import html_of, text_of

END_MS = START_MS + DAY_MS
MARKUP = "<i>"


def process(number: int, service: str = "shop") -> SimulatedProcess:
    return SimulatedProcess(
        (("host", "web-1"), ("process", str(number)), ("service_name", service)), END_MS - number, 30
    )


class Site:
    """Requests for the last hour, including the uploads at ``END_MS``."""

    def __init__(self, deployment: InProcessDeployment) -> None:
        self._deployment = deployment

    def page(self, path: str, **parameters: object) -> str:
        html = html_of(self._deployment.get(path, {"from": END_MS - 3_600_000, "until": END_MS + 1, **parameters}))
        assert MARKUP not in html
        return html

    def api(self, resource: str) -> Any:
        return json.loads(
            self._deployment.get(f"/api/v1/{resource}", {"from": END_MS - 3_600_000, "until": END_MS + 1})
        )

    def tool(self, name: str, **arguments: str) -> list[str]:
        result = Tools(Caller((DEFAULT_TENANT,), False, "", (END_MS + 1) * 10**6), "").call(name, arguments)
        return result["content"][0]["text"].splitlines()


@contextmanager
def site_with(folder: Path, *senders: SimulatedProcess) -> Iterator[Site]:
    with in_process(folder, END_MS) as deployment, override(inbox=FixedInbox()):
        push(deployment, [profile for sender in senders for profile in sender.pushes()])
        deployment.flush(INGESTERS[0], evict=True)
        yield Site(deployment)


def section(page: str, name: str) -> str:
    return text_of(page.partition(f' id="{name}"')[2].partition(">")[2].partition("</section>")[0])
