"""Known bugs and limitations of profiling agents."""

import re
from dataclasses import dataclass
from typing import Final

#: Agents that sample only the process that starts them. Forked children send no profiles, and the server cannot detect
#: this from the pushes.
SEES_NO_FORKS: Final = frozenset({"com.grafana.pyroscope/python", "pyspy"})


#: Example code that sets a label, per agent.
LABEL_LINES: Final = {
    "com.grafana.pyroscope/python": 'pyroscope.configure(..., tags={{"{label}": "1.4.2"}})',
    "com.grafana.pyroscope/nodejs": 'Pyroscope.init({{ ..., tags: {{ {label}: "1.4.2" }} }})',
    "com.grafana.pyroscope/go": 'Tags: map[string]string{{"{label}": "1.4.2"}}',
    "com.grafana.pyroscope/java": "PYROSCOPE_LABELS={label}=1.4.2",
}

#: Clients that are run manually rather than continuously.
BY_HAND: Final = frozenset({"", "Wget", "curl", "phlare"})

#: Unqualified names of functions in which a thread only waits.
WAITING: Final = frozenset(
    {
        *("(idle)", "__poll", "_recv", "accept", "epoll_wait", "kevent", "park", "poll"),
        *("pthread_cond_timedwait", "pthread_cond_wait", "select", "sleep", "wait", "wait_for", "waitpid"),
    }
)


@dataclass(frozen=True, slots=True)
class Fault:
    """A bug that affects all versions of an agent before ``fixed_in``."""

    client: str
    fixed_in: str
    runtime_since: str  #: first affected runtime version; empty if all are affected
    text: str
    advice: str


FAULTS: Final = (
    Fault(
        client="com.grafana.pyroscope/nodejs",
        fixed_in="0.6.2",
        runtime_since="24.16",
        text="This version of the agent leaks memory on every upload with Node 24.16 and later.",
        advice="Upgrade @pyroscope/nodejs to 0.6.2 or later.",
    ),
)


def faults_of(client: str, version: str, runtime: str) -> list[Fault]:
    """Return the known bugs of an agent version, or an empty list if the version is unknown."""
    if not version:
        return []
    return [
        fault
        for fault in FAULTS
        if fault.client == client
        and _numbers(version) < _numbers(fault.fixed_in)
        and (not fault.runtime_since or _numbers(runtime) >= _numbers(fault.runtime_since))
    ]


def waits(function: str) -> bool:
    """Return whether a function is known to wait rather than use the CPU."""
    return re.split(r"[.:]+", function)[-1] in WAITING


def _numbers(version: str) -> tuple[int, ...]:
    return tuple(int(number) for number in re.findall(r"[0-9]{1,9}", version)[:3])
