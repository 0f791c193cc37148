"""The application that the fleet benchmark records: Django with 50 routes, SQL, templates, a cache and tracing."""

import logging
import os
import random
import time

from django.conf import global_settings, settings
from django.core.cache import cache
from django.core.management import call_command
from django.core.wsgi import get_wsgi_application
from django.http import HttpResponse, JsonResponse
from django.template import Context, Engine
from django.urls import path
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

ROUTES = 50

settings.configure(
    global_settings,
    ALLOWED_HOSTS=["127.0.0.1"],
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "store.db", "CONN_MAX_AGE": None}},
    INSTALLED_APPS=[f"django.contrib.{name}" for name in ("auth", "contenttypes", "sessions")],
    MIDDLEWARE=[
        "store_app.tracing",
        "django.contrib.sessions.middleware.SessionMiddleware",
        "django.middleware.common.CommonMiddleware",
        "django.contrib.auth.middleware.AuthenticationMiddleware",
    ],
    ROOT_URLCONF="store_app",
    SECRET_KEY="benchmark",
)
if os.environ["TRACING"] == "1":
    trace.set_tracer_provider(TracerProvider())
tracer = trace.get_tracer("store")
log = logging.Logger("store")
log.addHandler(logging.FileHandler(os.devnull))
listing = Engine().from_string("{% for row in rows %}<p>{{ row.name|title }} {{ row.pk|floatformat:2 }}{% endfor %}")


def tracing(get_response):
    def middleware(request):
        with tracer.start_as_current_span(request.path):
            return get_response(request)

    return middleware


def view_of(route):
    def view(request, key):
        from django.contrib.auth.models import Permission

        log.info("route %d, key %d", route, key)
        cache.get_or_set(f"{route}/{key}", Permission.objects.filter(pk=key).exists, 30)
        with tracer.start_as_current_span("fetch"):
            rows = list(Permission.objects.order_by("pk")[: 3 + route % 12])
            time.sleep(random.lognormvariate(-4.2, 0.8))
        if route % 2:
            return JsonResponse({row.codename: row.name for row in rows})
        return HttpResponse(listing.render(Context({"rows": rows})))

    view.__name__ = view.__qualname__ = name = f"shelf_{route}"
    view.__code__ = view.__code__.replace(co_name=name, co_qualname=name)  # each route has its own stacks
    return view


urlpatterns = [path(f"shelves/{route}/<int:key>/", view_of(route)) for route in range(ROUTES)]
application = get_wsgi_application()
call_command("migrate", verbosity=0, skip_checks=True)
