"""Starts a :mod:`phlareweb.server.probes.role_server` with the health checks of an ingester, worker or beat process."""

from functools import partial
from typing import Any

import redis
import structlog
from celery import bootsteps, signals
from django.conf import settings

from ingest.adapters.cluster.ingester_status import why_not_ready
from ingest.adapters.redis.redis_connections import redis_client
from phlareweb.server.probes.role_server import Checks, Pulse, RoleServer

log = structlog.get_logger(__name__)

#: A main loop counts as stalled after this long. No normal task blocks it that long. Beat gets one extra tick.
PATIENCE_SECONDS = 60.0
_PULSE_SECONDS = 5.0
_PING_SECONDS = 1.0


def install() -> None:
    """Start the server as soon as Celery initializes, which is before an ingester replays its WAL."""
    signals.worker_init.connect(_serve_ingester if settings.ROLE == "ingester" else _serve_worker)
    signals.beat_init.connect(_serve_beat)


def _serve_ingester(**_kwargs: Any) -> None:
    # Imported lazily, because it loads the kernels, which beat never needs.
    from ingest.wiring.ingester import RUNNING_PROCESS

    def check() -> str:
        return why_not_ready(RUNNING_PROCESS.result().status().as_dict()) if RUNNING_PROCESS.done() else "Starting."

    _serve(Checks(check))


def _serve_worker(sender: Any, **_kwargs: Any) -> None:
    pulse = _serve_pulse(PATIENCE_SECONDS)

    class PulseStep(bootsteps.StartStopStep):
        """A Celery bootstep that sends heartbeats from the consumer loop. It restarts whenever Celery reconnects to
        Redis.
        """

        requires = ("celery.worker.consumer.tasks:Tasks",)

        def start(self, consumer: Any) -> None:
            """Schedule the heartbeat on the consumer's timer, which runs in the message loop."""
            pulse.beat()
            self.obj = consumer.timer.call_repeatedly(_PULSE_SECONDS, pulse.beat)

        def stop(self, consumer: Any) -> None:
            """Cancel the heartbeat."""
            if self.obj is not None:
                self.obj.cancel()

    sender.app.steps["consumer"].add(PulseStep)


def _serve_beat(**_kwargs: Any) -> None:
    pulse = _serve_pulse(PATIENCE_SECONDS + settings.INGEST.tick_seconds)
    pulse.beat()
    signals.after_task_publish.connect(lambda **_kwargs: pulse.beat(), weak=False)


def _serve_pulse(patience_seconds: float) -> Pulse:
    client = redis_client(settings.REDIS_URL, _PING_SECONDS, _PING_SECONDS)
    pulse = Pulse(patience_seconds, partial(_responds, client))
    _serve(Checks(pulse.why_not_ready, pulse.why_restart))
    return pulse


def _responds(client: redis.Redis) -> bool:
    try:
        return bool(client.ping())
    except redis.RedisError:
        return False


def _serve(checks: Checks) -> None:
    """Start the HTTP server. If the port is in use, log an error and continue; failing probes will reveal
    the problem.
    """
    tokens = (settings.METRICS_TOKEN, settings.ADMIN_TOKEN)
    try:
        RoleServer(settings.METRICS_BIND, settings.METRICS_PORT, checks, tokens, settings.ACCESS_ENABLED).start()
    except OSError as error:
        hint = "Give each process of a host its own PHLARE_METRICS_PORT."
        log.error(
            "metrics_not_served", bind=settings.METRICS_BIND, port=settings.METRICS_PORT, error=str(error), hint=hint
        )
