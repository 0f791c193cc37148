"""The profiles with which the comparison fills servers."""

import gzip

from ingest.demo.library import load_recordings
from tests.bench import hour


def test_a_file_gives_the_same_totals_with_and_without_gzip(tmp_path):
    content = next(recording for recording in load_recordings() if recording.kind == "go_cpu").raw()
    (gzipped := tmp_path / "cpu.pb.gz").write_bytes(content)
    (plain := tmp_path / "cpu.pb").write_bytes(gzip.decompress(content))

    totals = [[push.cpu_ns for push in hour.pushes(8, 1_800_000_000_000, 60_000, [file])] for file in (gzipped, plain)]

    assert totals[0] == totals[1]
    assert all(totals[0])
