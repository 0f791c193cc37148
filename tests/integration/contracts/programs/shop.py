"""A Django site that serves 22 requests to itself. The argument is the number of queries of a cart."""

import sys
import threading
import time
from wsgiref.util import setup_testing_defaults

import work
from django.conf import settings
from django.core.wsgi import get_wsgi_application
from django.db import connection
from django.http import HttpResponse
from django.urls import path

lock = threading.Lock()
pages = []


def cart(request, number):
    for _ in range(int(sys.argv[1])):
        with lock, connection.cursor() as cursor:
            cursor.execute("SELECT 1")
            work.burn(0.01)
    return HttpResponse()


def search(request):
    pages.append(bytearray(1 << 20))
    work.burn(0.04)
    time.sleep(0.05)
    return HttpResponse()


def pay(request):
    raise ConnectionError


urlpatterns = [
    path("cart/<int:number>", cart, name="cart"),
    path("search", search, name="search"),
    path("pay", pay, name="pay"),
]
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"], DATABASES={"default": database})
application = get_wsgi_application()
requests = [("GET", f"/cart/{number}" if number % 4 else "/search") for number in range(20)]
for method, url in [*requests, ("POST", "/pay"), ("POST", "/pay")]:
    environ = {"REQUEST_METHOD": method, "PATH_INFO": url}
    setup_testing_defaults(environ)
    application(environ, lambda status, headers: print(status)).close()
