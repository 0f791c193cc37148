"""The payments of a web shop, as a program to be profiled: FastAPI, and HTTP calls to two other services.

PARTNERS_PORT=8101 phlare run -- uvicorn payments:app
"""

from __future__ import annotations

import hashlib
import os
import socket
from contextlib import closing
from http.client import HTTPConnection

from fastapi import FastAPI

PARTNERS = ("127.0.0.1", int(os.environ["PARTNERS_PORT"]))

app = FastAPI()


@app.post("/payments")
def create_payment(order: int) -> str:
    signature = sign(order)
    check_fraud(signature)
    return charge_card(signature)


@app.post("/refunds")
def create_refund(order: int) -> str:
    return post("bank", f"/refunds/{sign(order)}")


def sign(order: int) -> str:
    return hashlib.pbkdf2_hmac("sha256", b"%d" % order, b"shop", 12_000).hex()


def check_fraud(signature: str) -> None:
    post("fraud-check", f"/scores/{signature}")


def charge_card(signature: str) -> str:
    return post("bank", f"/charges/{signature}")


def post(host: str, path: str) -> str:
    with closing(HTTPConnection(host, 8080)) as connection:
        connection.sock = socket.create_connection(PARTNERS)  # one local server stands for all hosts
        connection.request("POST", path)
        return connection.getresponse().read().decode()
