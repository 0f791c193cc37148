"""The public service. All its routes call another service through one line."""

import os
from urllib.request import urlopen

from sessions import create_app

app = create_app(__name__)
INVENTORY, ORDERS = os.environ["INVENTORY_URL"], os.environ["ORDERS_URL"]


def fetch(url):
    return urlopen(url, timeout=15).read()


@app.get("/products/<int:sku>")
def product(sku):
    return fetch(f"{INVENTORY}/price/{sku}")


@app.get("/availability/<int:sku>")
def availability(sku):
    return fetch(f"{INVENTORY}/stock/{sku}")


@app.get("/cart/<int:sku>")
def cart(sku):
    return fetch(f"{INVENTORY}/reserve/{sku}")


@app.get("/checkout/<int:sku>")
def checkout(sku):
    return fetch(f"{ORDERS}/quote/{sku}")


@app.get("/my/orders/<int:number>")
def my_order(number):
    return fetch(f"{ORDERS}/orders/{number}")
