"""What the server assumes of Celery and kombu beyond their public API. Run this after an upgrade of either."""

import gc
import json
import sys
from types import SimpleNamespace

import kombu
import pytest
from celery import Celery, current_app, signals
from celery.concurrency import solo
from kombu.asynchronous import Hub

from ingest.adapters.redis.celery_internals import execute_message, parse_task_message, read_message
from tests.support.cluster.tasks import broker, task_message
from tests.support.waiting import HANG_SECONDS

pytestmark = pytest.mark.integration

#: The type cache retains up to 4 096 attribute names that were built at run time, which would look like a slow leak.
clear_type_cache = sys._clear_internal_caches if sys.version_info >= (3, 13) else sys._clear_type_cache


@pytest.mark.parametrize("settle", ["ack", "reject"])
@pytest.mark.parametrize("no_ack", [True, False])
def test_a_settled_message_leaves_nothing_in_memory(server, client, no_ack, settle) -> None:
    def consume(messages: int) -> int:
        client.lpush("q", *(task_message("ingest.write", [number], "q") for number in range(messages)))
        for _ in range(messages):
            connection.drain_events(timeout=HANG_SECONDS)
        gc.collect()
        clear_type_cache()
        return sys.getallocatedblocks()

    with broker(f"unix://{server.socket}") as connection:
        queue = kombu.Queue("q", routing_key="q", no_ack=no_ack)
        connection.Consumer([queue], on_message=lambda message: getattr(message, settle)()).consume()
        after_warm_up = consume(100)
        assert consume(1000) - after_warm_up < 300


def test_a_channel_connects_with_the_parameters_of_our_url_parser(server, client) -> None:
    """Kombu's own parser would ignore ``db``."""
    with broker(f"unix://{server.socket}?db=3") as connection:
        connection.Producer().publish({}, routing_key="q")
    assert list(client.info("keyspace")) == ["db3"]


def test_the_event_loop_forgets_the_socket_of_a_lost_connection(server) -> None:
    hub = Hub()
    with broker(f"unix://{server.socket}") as connection:
        consumer = connection.Consumer([kombu.Queue("q", routing_key="q")], on_message=print)
        consumer.consume()
        connection.register_with_event_loop(hub)
        for on_tick in hub.on_tick:
            on_tick()
        assert hub.readers
        consumer.channel.client.connection.disconnect()
        assert not hub.readers
    hub.close()


def test_a_message_that_is_added_to_a_pipeline_is_delivered_by_kombu(server, client) -> None:
    client.lpush("q", task_message("ingest.write", ["a", ["b"]], "q"))
    with broker(f"unix://{server.socket}") as connection:
        message = connection.default_channel.basic_get("q", no_ack=True)
        assert (message.headers["task"], message.payload[0]) == ("ingest.write", ["a", ["b"]])


def test_a_message_that_celery_has_published_is_parsed_in_its_queue(server, client) -> None:
    with Celery(set_as_current=False, fixups=[]) as app, broker(f"unix://{server.socket}") as connection:
        app.send_task("ingest.write", ["a", 1], queue="q", connection=connection, ignore_result=True)
    assert parse_task_message(client.lindex("q", 0)) == ("ingest.write", ["a", 1])


def test_a_read_has_the_fields_of_a_message_that_celery_publishes() -> None:
    ours, celerys = (json.loads(build("ingest.read", ["a"], "q")) for build in (read_message, task_message))
    assert ours.keys() == celerys.keys()
    assert ours["properties"].keys() == celerys["properties"].keys() - {"argsrepr", "kwargsrepr"}
    assert ours["headers"].keys() <= celerys["headers"].keys()
    assert parse_task_message(json.dumps(ours).encode()) == ("ingest.read", ["a"])


def test_a_message_from_another_thread_runs_with_its_headers_signals_and_events(server, client, request) -> None:
    request.addfinalizer(current_app.set_current)
    seen, events = [], []

    def on_success(**_kwargs) -> None:
        seen.append("signal")

    with Celery(fixups=[]) as app, broker(f"unix://{server.socket}") as connection:

        @app.task(name="greet", bind=True, shared=False, ignore_result=True)
        def greet(task, name):
            seen.append((name, task.request.get("queue_redis")))

        client.lpush("q", read_message("greet", ["a"], "q"))
        message = connection.default_channel.basic_get("q", no_ack=True)
        eventer = SimpleNamespace(enabled=True, send=lambda event, **_fields: events.append(event))
        signals.task_success.connect(on_success, sender=app.tasks["greet"])
        execute_message(SimpleNamespace(app=app, hostname="w"), solo.TaskPool(), message, eventer, {"queue_redis": "b"})
    assert seen == [("a", "b"), "signal"]
    assert events == ["task-received", "task-started", "task-succeeded"]
