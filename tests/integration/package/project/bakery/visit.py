"""Requests one of the project's pages a few times."""

import django
from django.test import Client

if __name__ == "__main__":
    django.setup()
    for _ in range(4):
        assert Client().get("/order").status_code == 200
