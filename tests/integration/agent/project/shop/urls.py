"""Views that work and wait for as long as the address says."""

import os
import time

from django.http import HttpRequest, HttpResponse
from django.urls import path


def burn(seconds: float) -> None:
    """Take that much of a processor."""
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        sum(range(1000))


def wait(seconds: float) -> None:
    """Keep nothing busy."""
    time.sleep(seconds)


def cart(_request: HttpRequest, milliseconds: int) -> HttpResponse:
    """Work."""
    burn(milliseconds / 1000)
    return HttpResponse(str(os.getpid()))


async def basket(_request: HttpRequest, milliseconds: int) -> HttpResponse:
    """Work in a task."""
    burn(milliseconds / 1000)
    return HttpResponse(str(os.getpid()))


def delivery(_request: HttpRequest, milliseconds: int) -> HttpResponse:
    """Wait."""
    wait(milliseconds / 1000)
    return HttpResponse(str(os.getpid()))


urlpatterns = [
    path("cart/<int:milliseconds>", cart, name="cart"),
    path("basket/<int:milliseconds>", basket),
    path("delivery/<int:milliseconds>", delivery),
]
