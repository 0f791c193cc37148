"""The supervisor's side of the server that forks its processes."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[4]
PROGRAM = """
import os
from phlareweb.up import forks

forks.start_ahead()
(ahead,) = forks._ahead
ahead.process.kill()
ahead.process.wait()
print(forks.Forks().start(forks.FORK_SERVER, dict(os.environ)).poll())
"""


def test_a_server_that_ended_before_it_was_requested_is_a_process_that_ended():
    done = subprocess.run([sys.executable, "-c", PROGRAM], cwd=ROOT, capture_output=True, text=True)
    assert (done.stdout, done.returncode) == ("-9\n", 0), done.stderr
