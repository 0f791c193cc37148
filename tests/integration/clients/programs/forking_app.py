"""A program whose work is done in a fork, which pyroscope-io does not see: ``forking_app.py <server> <service>``.

The program exits when its standard input closes.
"""

from __future__ import annotations

import os
import sys

import pyroscope

pyroscope.configure(application_name=sys.argv[2], server_address=sys.argv[1])
parent = os.getpid()
if os.fork():
    sys.stdin.read()
else:
    while os.getppid() == parent:
        sum(range(100_000))
