"""The fork server, which preloads code and forks the roles: ``python -m phlareweb.server.up.fork_server SOCKET``.

Loading the libraries and compiled kernels takes seconds of CPU time. The fork server does it once, and its forks share
the memory. It loads the libraries immediately, and the site (:mod:`phlareweb.server.up.site`) once the supervisor has
sent the shared environment variables.

Each process is double-forked and reparented to the supervisor, which is a child subreaper. Exit codes, signals and the
parent-death signal therefore work as for any other child, and the fork server can exit without affecting its forks.

The fork server has no threads, because threads do not survive a fork. Settings differ by role, so each child reads them
again (10 ms). The fork server of ``multiprocessing`` is not used, because all its forks would be reported as exited
when it exits.
"""

import gc
import json
import os
import runpy
import socket
import sys
import time
from functools import partial
from importlib import import_module

from setproctitle import setproctitle

from ingest.jit import kernel_cache
from ingest.jit.warm_up import warm_up_compiled, warm_up_core_once
from phlareweb.server.up.fork_exit import run_and_end
from phlareweb.server.up.forks import LOADED, MAX_REQUEST_BYTES, ForkRequest
from phlareweb.server.up.launch import die_with_parent
from phlareweb.server.up.preload import rarely_collect

#: Modules that the roles need and that do not read settings on import. ``django.test`` is listed because the API schema
#: generator imports it.
PRELOADED = (
    "celery.apps.beat", "celery.apps.worker", "celery.bin.beat", "celery.bin.worker", "celery.concurrency.solo",
    "celery.concurrency.thread", "celery.fixups.django", "celery.worker.components", "celery.worker.consumer",
    "celery.worker.strategy", "kombu.transport.redis", "redis.asyncio", "ulid",
    "django.contrib.admin.options", "django.contrib.admin.templatetags.admin_list", "django.contrib.auth.apps",
    "django.contrib.auth.password_validation", "django.contrib.postgres.fields", "django.contrib.staticfiles.apps",
    "django.core.handlers.wsgi", "django.core.management", "django.db.backends.sqlite3.base", "django.db.models",
    "django.template.backends.django", "django.test",
    "drf_spectacular.types", "drf_spectacular.utils", "google.protobuf.json_format", "granian.server", "grpc",
    "prometheus_client.multiprocess", "pyarrow.compute", "structlog", "unfold.dataclasses",
    "urllib3",
    "ingest.access.policy", "ingest.access.tokens", "ingest.adapters.read_path.block_cache",
    "ingest.operations.actions",
    "ingest.operations.health", "ingest.operations.periodic", "ingest.api.connect.responses",
    "ingest.api.http.form", "ingest.api.otlp.json_request", "ingest.api.rest.access_serializers",
    "ingest.api.rest.export_serializers", "ingest.api.rest.inbox_serializers", "ingest.api.rest.ring_serializers",
    "ingest.maintenance.compaction.merger", "ingest.maintenance.compaction.planner",
    "ingest.maintenance.compaction.rollups", "ingest.maintenance.compaction.worker", "ingest.config",
    "ingest.debuginfo.symbol_cache", "ingest.debuginfo.uploads", "ingest.distributor.push",
    "ingest.distributor.reroute", "ingest.inbox.documents", "ingest.ingester.service", "ingest.ingester.store",
    "ingest.profiles.exports.formats", "ingest.profiles.formats.import_file", "ingest.metrics.otlp.metrics",
    "ingest.profiles.tenant_limits.limit_report", "ingest.promql.evaluate", "ingest.querier.costs",
    "ingest.querier.history", "ingest.querier.occurrences", "ingest.insights.service_stats.overview",
    "ingest.querier.profile_metrics", "ingest.insights.releases.notification", "ingest.insights.releases.detection",
    "ingest.querier.service", "ingest.maintenance.retention.preview", "ingest.maintenance.retention.service",
    "ingest.alerting.rules.evaluation", "ingest.alerting.rules.payloads", "ingest.saved_items",
    "phlareweb.agent.config", "phlareweb.server.config.checks", "phlareweb.server.config.logs",
    "phlareweb.server.web.static_files", "ring.client", "ring.core.shard_report", "ring.lifecycler", "ring.status",
)  # fmt: skip


def serve(requests: socket.socket) -> ForkRequest | None:
    """Fork a process for each request, and reply with the new pid.

    In each forked process, this function returns the request. In the fork server, it returns None when the supervisor
    exits.
    """
    is_warm = not kernel_cache.missing(kernel_cache.core_kernel_modules())
    if is_warm:
        warm_up_core_once()
    variables = requests.recv(MAX_REQUEST_BYTES)
    if not variables:
        return None
    os.environ.update(json.loads(variables))
    from phlareweb.server.up import site

    site.load()
    gc.collect()
    gc.freeze()
    requests.sendall(LOADED)
    lacked: list[str] | None = None
    while True:
        message, outputs, _, _ = socket.recv_fds(requests, MAX_REQUEST_BYTES, 1)
        if not message:
            return None
        # On a first start, more kernels get compiled between forks. Load them here so that forks share them.
        if not is_warm and (missing := kernel_cache.missing(kernel_cache.core_kernel_modules())) != lacked:
            warm_up_compiled()
            gc.freeze()
            lacked = missing
        pid = _fork_orphan()
        if pid == 0:
            requests.close()
            request = ForkRequest.decode(message)
            _become_child(request, outputs[0])
            return request
        os.close(outputs[0])
        requests.sendall(str(pid).encode())


def _fork_orphan() -> int:
    """Create an orphan process by forking twice. Return the orphan's pid in the caller, and 0 in the orphan."""
    reader, writer = os.pipe()
    between = os.fork()
    if between == 0:
        between = os.getpid()
        pid = os.fork()
        if pid != 0:
            os.write(writer, str(pid).encode())
            os._exit(0)
        os.close(reader)
        os.close(writer)
        while os.getppid() == between:  # the intermediate process exits within microseconds
            time.sleep(0.001)
        return 0
    os.close(writer)
    os.waitpid(between, 0)
    with os.fdopen(reader, "rb") as pipe:
        return int(pipe.read())


def _become_child(request: ForkRequest, output: int) -> None:
    """Set up a forked process like the supervisor's other children.

    The process gets its own session, writes its output to a pipe, and is killed when its parent exits.
    """
    os.setsid()
    os.dup2(output, 1)
    os.dup2(output, 2)
    os.close(output)
    die_with_parent(request.parent)
    os.environ.update(request.variables)
    from phlareweb.server.up import site

    site.assume_role()


def load() -> None:
    """Import the modules in ``PRELOADED``."""
    rarely_collect()
    for name in PRELOADED:
        import_module(name)


def run(requests: socket.socket) -> None:
    """Serve fork requests. In each forked process, run the requested module as ``python -m`` would."""
    request = serve(requests)
    if request is not None:
        setproctitle(" ".join(["phlareweb", request.module, *request.arguments]))
        sys.argv = [request.module, *request.arguments]
        run_and_end(partial(runpy.run_module, request.module, run_name="__main__", alter_sys=True))


if __name__ == "__main__":
    load()
    run(socket.socket(fileno=int(sys.argv[1])))
