"""Stands in for the bank and the fraud check, and sends requests to the gateway at a rate that rises and falls.

python traffic.py 8000 8101 0.03 160      the gateway's port, its own, a fraud check's seconds, the seconds to run
"""

from __future__ import annotations

import math
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count

#: The length of one load cycle, and the requests per second at its low and its peak.
CYCLE_SECONDS, QUIET, BUSY = 120.0, 3.0, 9.0
BANK_SECONDS = 0.06
#: One request in five is for a refund.
REFUND_EVERY = 5


class PartnerHandler(BaseHTTPRequestHandler):
    fraud_check_seconds: float

    def do_POST(self) -> None:
        seconds = self.fraud_check_seconds if self.path.startswith("/scores/") else BANK_SECONDS
        time.sleep(seconds * random.uniform(0.7, 1.3))
        self.send_response(204)
        self.end_headers()


def post(port: int, path: str) -> None:
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        connection.request("POST", path)
        connection.getresponse().read()


def main(port: int, partners_port: int, seconds: float) -> None:
    partners = ThreadingHTTPServer(("127.0.0.1", partners_port), PartnerHandler)
    threading.Thread(target=partners.serve_forever, daemon=True).start()
    started, due = time.monotonic(), 0.0
    with ThreadPoolExecutor(8) as pool:
        for number in count(1):
            if due >= seconds:
                return
            pool.submit(post, port, f"/{'purchases' if number % REFUND_EVERY else 'cancellations'}?order={number}")
            due += 1 / (QUIET + (BUSY - QUIET) * (0.5 - 0.5 * math.cos(2 * math.pi * due / CYCLE_SECONDS)))
            time.sleep(max(0.0, started + due - time.monotonic()))


if __name__ == "__main__":
    PartnerHandler.fraud_check_seconds = float(sys.argv[3])
    main(int(sys.argv[1]), int(sys.argv[2]), float(sys.argv[4]))
