"""The profiler leaves a program most of a limit on its address space."""

import sys

import pytest

from tests.integration.agent.receiver import ProfileReceiver, run

pytestmark = [pytest.mark.integration, pytest.mark.timeout(300)]

#: An event loop starts the second of the profiler's threads.
PROGRAM = """
import asyncio, re, sqlite3
sqlite3.connect(":memory:").execute("select 1")
asyncio.run(asyncio.sleep(1.5))
print(re.search(r"VmPeak:\\s*(\\d+)", open("/proc/self/status").read())[1])
"""


@pytest.mark.parametrize(("options", "max_mib"), [((), 45), (("--memory",), 70)])
def test_the_documented_address_space_suffices(receiver: ProfileReceiver, options: tuple, max_mib: int) -> None:
    command = [sys.executable, "-c", PROGRAM]

    added_kib = int(receiver.profile(command, *options).stdout) - int(run(command).stdout)

    print(f"{added_kib / 1024:.0f} MiB")
    assert added_kib <= max_mib * 1024
