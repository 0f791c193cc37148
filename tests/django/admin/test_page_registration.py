"""The admin's pages are registered when URLs are resolved, pass the system checks, and are not loaded by other
processes.
"""

import subprocess
import sys

from django.contrib.admin.sites import site
from django.urls import reverse

from ingest.models import Tenant
from tests.support.waiting import HANG_SECONDS


def test_the_web_server_registers_the_pages_and_they_pass_the_checks() -> None:
    assert reverse("admin:ingest_tenant_changelist") == "/admin/ingest/tenant/"
    assert site.is_registered(Tenant)
    assert site.check(None) == []


def test_a_process_that_resolves_no_url_does_not_load_the_pages() -> None:
    code = "import sys, django; django.setup(); print({'ingest.models', 'ingest.admin'} & set(sys.modules))"
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, timeout=HANG_SECONDS, check=True
    )
    assert done.stdout == "{'ingest.models'}\n"
