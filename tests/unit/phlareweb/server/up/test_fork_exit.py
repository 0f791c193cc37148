"""A forked process ends as any other does, only sooner."""

import subprocess
import sys

import pytest

PROGRAM = """
import atexit, sys, threading
from phlareweb.server.up.fork_exit import run_and_end

class Loaded:
    def __del__(self):
        print("taken down")

loaded = Loaded()

def run():
    atexit.register(print, "exit handler")
    threading.Timer(0.05, print, ["thread"]).start()
    print("begun")
    {end}

run_and_end(run)
"""


@pytest.mark.parametrize(
    ("end", "code", "said", "complaint"),
    [
        ("pass", 0, "", ""),
        ("sys.exit(3)", 3, "", ""),
        ("sys.exit('no such thing')", 1, "taken down\n", "no such thing\n"),
        ("raise ValueError('odd')", 1, "taken down\n", "ValueError: odd\n"),
    ],
)
def test_threads_handlers_output_and_exit_code_match_a_normal_exit(
    end: str, code: int, said: str, complaint: str
) -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM.format(end=end)], capture_output=True, text=True)
    assert (done.returncode, done.stdout) == (code, f"begun\nthread\nexit handler\n{said}")
    assert done.stderr.endswith(complaint)
    assert complaint or not done.stderr
