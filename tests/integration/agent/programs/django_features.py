"""Uses features of Django that run code on behalf of other code: ``django_features.py NAME``."""

import io
import sys
import time
from contextlib import suppress

import django
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection
from django.http import HttpResponse
from django.urls import path

SECONDS = 0.3
REQUESTS = 6


def pass_on(get_response):
    return lambda request: get_response(request)


def slow_query():
    connection.ensure_connection()
    connection.connection.create_function("pause", 1, time.sleep)
    with connection.cursor() as cursor:
        cursor.execute("SELECT pause(%s)", [SECONDS])


async def view(_request):
    await sync_to_async(slow_query)()
    await sync_to_async(time.sleep)(SECONDS)
    return HttpResponse()


urlpatterns = [path("", view)]
settings.configure(
    ROOT_URLCONF=__name__,
    ALLOWED_HOSTS=["*"],
    MIDDLEWARE=[f"{__name__}.pass_on"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
    LOGGING_CONFIG=None,
)
django.setup()


def async_view_under_wsgi():
    from django.core.wsgi import get_wsgi_application

    application = get_wsgi_application()
    for _ in range(REQUESTS):
        request = {"REQUEST_METHOD": "GET", "PATH_INFO": "/", "HTTP_HOST": "localhost", "wsgi.input": io.BytesIO()}
        application(request, lambda *_: None).close()


def send_receipt():
    time.sleep(SECONDS)


def charge():
    raise LookupError


def interrupt():
    raise KeyboardInterrupt


def checkout():
    tasks[send_receipt].enqueue()


async def notify():
    await sync_to_async(time.sleep)(SECONDS)


def run_tasks():
    """The immediate backend sends the same signals as a worker. It sends no second one for ``interrupt``."""
    import logging

    logging.disable()
    task = __import__(sys.argv[2], fromlist=["task"]).task
    tasks.update({function: task(function) for function in (interrupt, charge, send_receipt, checkout, notify)})
    for one in 3 * list(tasks.values()):
        with suppress(KeyboardInterrupt):
            one.enqueue()


tasks = {}

if __name__ == "__main__":
    globals()[sys.argv[1]]()
