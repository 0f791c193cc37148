"""Identifies and names the processes that send gauge profiles, such as memory in use."""

from collections.abc import Iterable
from typing import Final

from ingest.profiles.gauges import sample_label_names
from ingest.profiles.labels.labels import LABEL_SESSION_ID, label_value
from ingest.profiles.labels.selector import Matcher
from ingest.profiles.stacks.columns import Labels

#: The profiler numbers the processes of a service on one host. A replacement gets the number of its predecessor.
LABEL_PROCESS: Final = "process"
#: Labels that name the pod or host of a process, the most readable first.
HOST_LABELS: Final = (
    "pod", "k8s_pod_name", "kubernetes_pod_name", "instance", "hostname", "host", "host_name", "service_instance_id",
    "container_id",
)  # fmt: skip
_SESSION_CHARS: Final = 8


def process_label_names(names: Iterable[str], sample_labels: Iterable[str]) -> tuple[str, ...]:
    """Return the label names in ``names`` that identify a process.

    ``sample_labels`` contains the values of the label ``__sample_labels__``.
    """
    of_samples = {name for value in sample_labels for name in sample_label_names(value)} - {*HOST_LABELS}
    return tuple(name for name in names if name == LABEL_SESSION_ID or not (name in of_samples or name[:2] == "__"))


def host_of(labels: Labels) -> str:
    """Return the name of the process's pod or host, or an empty string if the labels contain no such name."""
    return next((value for name in HOST_LABELS if (value := label_value(labels, name))), "")


def process_name(labels: Labels, others: Iterable[Labels]) -> str:
    """Return a display name for a process: its host, followed by the labels that distinguish the process on that host.

    ``others`` contains the labels of the other processes. The name is empty if there is only one process and it has no
    host label.
    """
    host = host_of(labels)
    neighbours = [other for other in others if host_of(other) == host]
    distinct = [
        f"session={value[:_SESSION_CHARS]}" if name == LABEL_SESSION_ID else f"{name}={value}"
        for name, value in labels
        if any(label_value(other, name) != value for other in neighbours)
    ]
    return " ".join(filter(None, (host, *distinct)))


def process_title(labels: Labels) -> str:
    """Return a display name for a process on its own, as in ``web-1 (process=2)``. It may be empty.

    The number is written as a label, so that it is not taken for a process id.
    """
    number = label_value(labels, LABEL_PROCESS)
    return " ".join(filter(None, (host_of(labels), number and f"({LABEL_PROCESS}={number})")))


def process_matchers(processes: Iterable[Labels]) -> tuple[Matcher, ...]:
    """Return matchers for the labels that all ``processes`` share. There must be at least one process."""
    return tuple(Matcher(name, "=", value) for name, value in sorted(set.intersection(*map(set, processes))))
