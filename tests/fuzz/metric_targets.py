"""Fuzz targets for metric ingestion requests."""

from collections.abc import Callable
from pathlib import Path

from ingest.metrics.otlp.metrics import read_metrics
from ingest.metrics.remote_write import read_version_1, read_version_2, unpack_snappy
from ingest.metrics.sent_samples import SentSamples
from ingest.profiles.formats.message_fields import MalformedMessageError
from ingest.profiles.reasons import Rejection
from tests.fuzz.target import Run, Target
from tests.support.writing.remote_write import Request2

_RECORDINGS = Path(__file__).resolve().parents[1] / "recordings"
_MAX_BYTES = 1 << 20


def _reader(read: Callable[[bytes], SentSamples | Rejection]) -> Run:
    def run(data: bytes) -> bool:
        found = read(data)
        if isinstance(found, Rejection):
            return False
        assert len(found.offsets) == len(found.keys) + 1
        assert found.offsets[-1] == len(found.times_ms) == len(found.values)
        for key in found.keys:
            try:
                found.labels_of(key)
            except MalformedMessageError:
                return False
        return True

    return run


def metric_targets() -> dict[str, Target]:
    """Return every target by name."""
    version_1 = unpack_snappy((_RECORDINGS / "prometheus.snappy").read_bytes(), _MAX_BYTES)
    assert isinstance(version_1, bytes)
    version_2 = Request2()
    version_2.add({"__name__": "up", "job": "shop"}, [(1, 1.0), (2, 0.5)])
    return {
        "remote write": Target([version_1], _reader(read_version_1)),
        "remote write 2.0": Target([version_2.encoded()], _reader(read_version_2)),
        "OTLP metrics": Target([(_RECORDINGS / "opentelemetry-metrics.pb").read_bytes()], _reader(read_metrics)),
    }
