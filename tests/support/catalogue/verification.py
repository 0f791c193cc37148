"""Runs the command that verifies the bucket."""

from __future__ import annotations

import json
from io import StringIO
from typing import Any

from django.core.management import call_command


def run(*options: str) -> tuple[int, Any]:
    """Return the exit code and the JSON."""
    out = StringIO()
    try:
        call_command("verify", "--json", *options, stdout=out)
    except SystemExit as ended:
        return int(str(ended.code)), json.loads(out.getvalue())
    return 0, json.loads(out.getvalue())
