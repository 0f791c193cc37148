"""The supervisor's side of the server that forks its processes."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[5]
PROGRAM = """
import os
from phlareweb.server.up import forks

forks.start_ahead()
(ahead,) = forks._ahead
ahead.process.kill()
ahead.process.wait()
print(forks.Forks().start(forks.FORK_SERVER, dict(os.environ)).poll())
"""


def test_fork_server_that_died_before_the_first_request_is_reported_as_an_exited_process():
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("-9\n", 0), done.stderr
