"""One click says that missing work was retired, and ends its incident."""

import re

import pytest
from django.test import Client

from ingest.insights.findings.shortfalls.jobs import WatchedJob
from ingest.insights.findings.shortfalls.wording import job_finding
from tests.support.findings.outage import Outage, post
from tests.support.findings.troubles import MINUTE_MS
from tests.support.site.page_text import html_of

pytestmark = pytest.mark.django_db


def test_retired_jobs_stay_silent_until_they_resume_and_stop_again(outage: Outage, client: Client) -> None:
    def tick(minute: int, missed: int) -> list[str]:
        missed_ms = outage.start_ms + missed * MINUTE_MS
        times = {"interval_ms": MINUTE_MS, "started_ms": missed_ms - MINUTE_MS, "missed_ms": missed_ms}
        outage.tick(minute, [job_finding(WatchedJob("backup", name, True, 0, **times)) for name in ("a.py", "<i>")])
        return [payload["text"].partition("backup")[0] for payload in outage.received]

    post(client, "receivers", name="chat", url="https://chat.example/hook", incidents=True)
    assert tick(118, missed=115) == [""]
    page = html_of(client.get("/").content)
    [(action, fields)] = re.findall(r'<form class="incident-action"[^>]*action="([^"]*)">(.*)Retired or intended', page)
    client.post(action, {"whom": "all", "finding": re.findall(r'name="finding" value="(\w+)"', fields)})

    assert "<i>" not in page
    assert "Retired or intended" not in html_of(client.get("/").content)
    assert tick(121, missed=115) == tick(200, missed=115) == ["", "Marked as intended: "]
    assert tick(300, missed=297) == ["", "Marked as intended: ", ""]
