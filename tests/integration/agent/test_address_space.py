"""The profiler leaves a program most of a limit on its address space."""

import pytest

from tests.integration.agent.receiver import ProfileReceiver, run
from tests.support.agent.interpreters import interpreter
from tests.support.cases import for_release

pytestmark = pytest.mark.integration

#: An event loop starts the second of the profiler's threads.
PROGRAM = """
import asyncio, re, sqlite3
sqlite3.connect(":memory:").execute("select 1")
asyncio.run(asyncio.sleep(1.5))
print(re.search(r"VmPeak:\\s*(\\d+)", open("/proc/self/status").read())[1])
"""


@pytest.mark.parametrize(
    ("python", "options", "max_mib"),
    [("default", ("--memory",), 70), *for_release(("default", (), 45), ("3.12", (), 45), ("3.15", (), 45))],
)
def test_the_documented_address_space_suffices(
    receiver: ProfileReceiver, python: str, options: tuple, max_mib: int
) -> None:
    command = [interpreter(python), "-c", PROGRAM]

    added_kib = int(receiver.profile(command, *options).stdout) - int(run(command).stdout)

    print(f"{added_kib / 1024:.0f} MiB")
    assert added_kib <= max_mib * 1024
