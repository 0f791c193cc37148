"""The public API of a web shop, as a program to be profiled. It passes its requests on to the payments.

PAYMENTS_PORT=8001 phlare run -- uvicorn gateway:app
"""

from __future__ import annotations

import os
import socket
from contextlib import closing
from http.client import HTTPConnection

from fastapi import FastAPI

PAYMENTS = ("127.0.0.1", int(os.environ["PAYMENTS_PORT"]))

app = FastAPI()


@app.post("/purchases")
def purchase(order: int) -> str:
    return call_payments(f"/payments?order={order}")


@app.post("/cancellations")
def cancel(order: int) -> str:
    return call_payments(f"/refunds?order={order}")


def call_payments(path: str) -> str:
    with closing(HTTPConnection("pay.internal", 8080)) as connection:
        connection.sock = socket.create_connection(PAYMENTS)  # the host above is only a name in the recordings
        connection.request("POST", path)
        return connection.getresponse().read().decode()
