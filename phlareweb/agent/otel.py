"""Prevents ``opentelemetry-instrument`` from disabling the profiler in the processes that it starts.

Python imports only the first ``sitecustomize`` module on its path. The profiler's module also runs the next module of
that name, but OpenTelemetry's module does not. OpenTelemetry puts its module first, so the order must be restored.
"""

from __future__ import annotations

import os
from typing import Any

from phlareweb.agent.wrapping import wrap

MODULE = "opentelemetry.instrumentation.auto_instrumentation"

_INJECTED = os.path.join("phlareweb", "agent", "injected")


def hook_opentelemetry(module: Any) -> None:
    """Restore the order of PYTHONPATH in the two places where OpenTelemetry changes it."""
    wrap(module, "execl", before=_put_profiler_first)
    wrap(module, "initialize", after=lambda _result: _put_profiler_first())


def _put_profiler_first() -> None:
    if path := os.environ.get("PYTHONPATH"):
        folders = sorted(path.split(os.pathsep), key=lambda folder: not folder.endswith(_INJECTED))
        os.environ["PYTHONPATH"] = os.pathsep.join(folders)
