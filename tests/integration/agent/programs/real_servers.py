"""Uses real servers: ``real_servers.py FUNCTION ARGUMENTS``. Each case is one call."""

import asyncio
import inspect
import itertools
import os
import signal
import sys
import threading
from contextlib import suppress
from urllib.parse import urlsplit

from unescaped_passwords import passwords

from phlareweb import agent


async def result_of(value):
    return await value if inspect.isawaitable(value) else value


async def run_case(name, function, *arguments, **keywords):
    with suppress(Exception), agent.call(name):
        await result_of(function(*arguments, **keywords))


def mysql_drivers():
    import aiomysql
    import mysql.connector
    import MySQLdb
    import pymysql

    return {
        "aiomysql": aiomysql.connect,
        "connector": mysql.connector.connect,
        "pure connector": lambda **options: mysql.connector.connect(use_pure=True, **options),
        "mysqlclient": MySQLdb.connect,
        "pymysql": pymysql.connect,
    }


async def mysql(port, closed_port):
    for name, connect in mysql_drivers().items():
        options = {"host": "127.0.0.1", "user": "root", "db": "shop", "autocommit": True}
        connection = await result_of(connect(port=int(port), **options))
        cursor = await result_of(connection.cursor())
        await run_case(f"{name} succeeds", cursor.execute, "INSERT INTO orders (item, price) VALUES (1, 2)")
        await run_case(f"{name} lacks a column", cursor.execute, "INSERT INTO orders (item) VALUES (1)")
        await run_case(f"{name} is refused", connect, port=int(closed_port), **options)
        connection.close()


async def mysql_urls():
    """The drivers take no URL, so applications parse it for them."""
    for name, connect in mysql_drivers().items():
        for password in passwords():
            if host := urlsplit(f"mysql://zq:{password}@server.invalid/shop").hostname:
                await run_case(name, connect, host=host, user="zq", connect_timeout=1)  # MariaDB retries lookups
    await run_case("last", int)


async def postgresql(user, live_port, dead_port):
    """The live server is writable, so a search for a standby skips it."""
    import psycopg
    import psycopg2

    def query(connect, url):
        connect(url).cursor().execute("SELECT 1")

    for name, connect in (("psycopg", psycopg.connect), ("psycopg2", psycopg2.connect)):
        for order, ports in enumerate(itertools.permutations((live_port, dead_port))):
            url = f"postgresql://{user}@{','.join(f'127.0.0.1:{port}' for port in ports)}/postgres"
            await run_case(f"{name} {order} queries", query, connect, url)
            await run_case(f"{name} {order} is refused", connect, f"{url}?target_session_attrs=standby")


async def brokers(first_port, second_port):
    from celery import Celery

    urls = f"amqp://127.0.0.1:{first_port}", f"amqp://127.0.0.1:{second_port}"
    for name, broker in (("single", urls[0]), ("several", ";".join(reversed(urls)))):  # Kombu pools by the first URL
        app = Celery(broker=broker, broker_transport_options={"max_retries": 0})
        await run_case(name, app.send_task, "mail", retry=False)


async def cluster(doomed_port, doomed_pid):
    """The key "b" is on the node that dies, and "a" on the other."""
    import redis
    import redis.asyncio

    clients = {
        name: module.RedisCluster("127.0.0.1", int(doomed_port), retry=module.retry.Retry(redis.backoff.NoBackoff(), 1))
        for name, module in (("sync", redis), ("async", redis.asyncio))
    }
    for name, client in clients.items():
        await run_case(f"{name} before", client.get, "b")
    os.kill(int(doomed_pid), signal.SIGKILL)
    for name, client in clients.items():
        await run_case(f"{name} dead", client.get, "b")
        await run_case(f"{name} healthy", client.get, "a")
        await run_case(f"{name} pipeline", client.pipeline().get("a").execute)


async def sentinel(port):
    import redis
    import redis.asyncio

    for name, module in (("sync", redis), ("async", redis.asyncio)):
        for master in ("carts", "lost"):
            await run_case(f"{name} {master}", module.Sentinel([("127.0.0.1", int(port))]).master_for(master).get, "a")


async def celery(url):
    from celery import Celery
    from celery.contrib.testing.worker import start_worker

    app, has_run = Celery(broker=url), threading.Event()

    @app.task(name="mail")
    def mail():
        has_run.set()

    mail.apply_async(countdown=320, queue="later")
    mail.apply_async(countdown=86_400, queue="later")
    mail.apply_async(expires=0.001)
    app.send_task("invoice")
    mail.apply_async()
    with start_worker(app, perform_ping_check=False, queues=["celery"]):
        assert has_run.wait(120)


async def dramatiq(url):
    import dramatiq
    from dramatiq.brokers.redis import RedisBroker

    broker, has_run = RedisBroker(url=url, middleware=[]), threading.Event()
    mail = dramatiq.actor(has_run.set, actor_name="mail", queue_name="later", broker=broker)
    for seconds in (0.01, 320, 86_400):
        mail.send_with_options(delay=int(1000 * seconds))
    (worker := dramatiq.Worker(broker, worker_timeout=50)).start()
    assert has_run.wait(120)
    worker.stop()


if __name__ == "__main__":
    asyncio.run(globals()[sys.argv[1]](*sys.argv[2:]))
