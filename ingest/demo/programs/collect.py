"""Copies the profilers' output into ``recordings/`` and describes the files in ``recordings/index.json``.

    python -m ingest.demo.programs.collect <folder>      from the project's root

``<folder>`` has the subfolders that ingest/demo/README.md describes. If one is missing, the recordings of
that program are left unchanged. Profiles are changed only by :func:`_in_nanoseconds` and :func:`_simplify`.
"""

from __future__ import annotations

import gzip
import json
import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from phlareweb.common.proto import profile_pb2

RECORDINGS = Path(__file__).resolve().parents[1] / "recordings"
#: Profiles of each kind: one cycle of the programs' load.
COUNT = 8
#: The Java profiler's sampling interval.
JAVA_PERIOD_NS = 10_000_000
CALL_LABELS = ("route", "method", "outcome", "span_id")
#: An upload lacks these profiles if none of its calls was sampled, or if its samples have no surplus.
OPTIONAL_NAMES = ("call_samples", "sampling_surplus")


@dataclass(frozen=True, slots=True)
class Source:
    """One kind of profile of one program."""

    kind: str  #: name of the recordings, which get a number each
    pattern: str  #: where the profiler wrote them, by number
    language: str
    profiler: str
    service: str
    name: str  #: ``__name__``
    labels: tuple[tuple[str, str], ...] = ()
    first: int = 1  #: the number of the first file that covers a whole interval
    sent_with: str = ""  #: the kind of CPU profile that was pushed together with these profiles
    count: int = COUNT


def _uploads(cpu: Source, *more_names: str) -> list[Source]:
    """Return the CPU profiles of a service under ``phlare run``, and the profiles that were pushed with them."""
    return [cpu] + [
        replace(
            cpu, kind=f"{cpu.kind}_{name}", pattern=cpu.pattern.replace(cpu.name, name), name=name, sent_with=cpu.kind
        )
        for name in ("wall", "memory", "calls", "call_durations", "call_outcomes", *OPTIONAL_NAMES, *more_names)
    ]


def _tracking(version: str, *more_names: str) -> list[Source]:
    """Return the profiles of one release of the tracking service."""
    pattern, labels = f"{version}/process_cpu-{{}}.pb.gz", (("version", version),)
    cpu = Source(f"fastapi_{version}", pattern, "python", "phlare run", "tracking", "process_cpu", labels, first=4)
    return _uploads(cpu, "sql", "stalls", *more_names)


def _payments(state: str) -> list[Source]:
    """Return the profiles of the payments and their gateway, with a usual or a slow fraud check."""
    pattern, labels = f"{state}/process_cpu-{{}}.pb.gz", (("version", "3.1.0"),)
    cpu = Source(f"payments_{state}", pattern, "python", "phlare run", "payments", "process_cpu", labels, first=7)
    cpu = replace(cpu, count=COUNT // 2)
    gateway = replace(
        cpu, kind=f"gateway_{state}", pattern=f"gateway_{pattern}", service="gateway", labels=(("version", "5.2.0"),)
    )
    # The gateway's uploads accompany those of the payments, so that the calls of both sides fit.
    callers = (replace(source, sent_with=cpu.kind) for source in _uploads(gateway, "outgoing", "destination_outcomes"))
    return [*_uploads(cpu, "outgoing", "destination_outcomes", "call_hosts"), *callers]


SOURCES = (
    Source("python_cpu_1.4.0", "py14/process_cpu-{}.pb.gz", "python", "phlareweb.agent", "checkout", "process_cpu",
           (("version", "1.4.0"),), first=2),
    Source("python_cpu_1.5.0", "py15/process_cpu-{}.pb.gz", "python", "phlareweb.agent", "checkout", "process_cpu",
           (("version", "1.5.0"),), first=2),
    Source("go_cpu", "go/cpu-{}.pb.gz", "go", "net/http/pprof of go 1.26.8", "catalog", "process_cpu"),
    Source("go_heap", "go/heap-{}.pb.gz", "go", "godeltaprof 0.1.12", "catalog", "memory"),
    Source("node_wall", "node/wall-{}.pb.gz", "node", "@datadog/pprof 5.20.0", "storefront", "wall"),
    Source("node_heap", "node/heap-{}.pb.gz", "node", "@datadog/pprof 5.20.0", "storefront", "memory"),
    Source("java_cpu", "java/cpu-{}.pb.gz", "java", "async-profiler 4.2", "billing", "process_cpu"),
    *_tracking("2.3.0"),
    *_tracking("2.4.0", "call_failures"),
    *_payments("usual"),
    *_payments("slow"),
)  # fmt: skip


def collect(folder: Path) -> list[dict[str, Any]]:
    """Write the recordings and return their descriptions."""
    described = []
    for source in SOURCES:
        for number in range(1, source.count + 1):
            name = f"{source.kind}_{number}"
            new, stored = folder / source.pattern.format(source.first + number - 1), RECORDINGS / f"{name}.pb.gz"
            if source.name in OPTIONAL_NAMES and not (new if new.parent.is_dir() else stored).exists():
                stored.unlink(missing_ok=True)
                continue
            if new.parent.is_dir():
                profile = _read(new)
                if source.language == "java":
                    _in_nanoseconds(profile)
                elif source.language == "python":
                    _simplify(profile, source)
                stored.write_bytes(gzip.compress(profile.SerializeToString(), 9, mtime=0))
            described.append(_describe(source, number, _read(stored)))
    return described


def _read(path: Path) -> profile_pb2.Profile:
    data = path.read_bytes()
    return profile_pb2.Profile.FromString(gzip.decompress(data) if data.startswith(b"\x1f\x8b") else data)


def _simplify(profile: profile_pb2.Profile, source: Source) -> None:
    """Remove the sample counts and all labels except those of calls.

    The removed data would only add series to the demo.
    """
    types = 1 if source.name in ("process_cpu", "wall") else len(profile.sample_type)
    del profile.sample_type[types:]
    for sample in profile.sample:
        del sample.value[types:]
        for label in [
            candidate for candidate in sample.label if profile.string_table[candidate.key] not in CALL_LABELS
        ]:
            sample.label.remove(label)


def _in_nanoseconds(profile: profile_pb2.Profile) -> None:
    """Correct a profile written by jfrconv, which labels sample counts as nanoseconds and omits the sampling period."""
    for sample in profile.sample:
        sample.value[0] *= JAVA_PERIOD_NS
    profile.period = JAVA_PERIOD_NS
    profile.period_type.CopyFrom(profile.sample_type[0])


def _describe(source: Source, number: int, profile: profile_pb2.Profile) -> dict[str, Any]:
    name, strings = f"{source.kind}_{number}", profile.string_table
    labels = {
        (strings[label.key], strings[label.str]) for sample in profile.sample for label in sample.label if label.str
    }
    return {
        "name": name,
        "kind": source.kind,
        "file": f"{name}.pb.gz",
        "language": source.language,
        "profiler": source.profiler,
        "service": source.service,
        "labels": {"__name__": source.name, **dict(source.labels)},
        "sample_labels": sorted(f"{key}={value}" for key, value in labels if key != "span_id"),
        "samples": len(profile.sample),
        "sample_types": [
            f"{strings[sample_type.type]}/{strings[sample_type.unit]}" for sample_type in profile.sample_type
        ],
        "totals": [sum(sample.value[i] for sample in profile.sample) for i in range(len(profile.sample_type))],
        **({"sent_with": f"{source.sent_with}_{number}"} if source.sent_with else {}),
    }


if __name__ == "__main__":
    index = json.dumps(collect(Path(sys.argv[1])), indent=1)
    (RECORDINGS / "index.json").write_text(index + "\n")
