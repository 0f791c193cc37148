"""Metric files on a disk with space. tests/integration/chaos/test_full_volumes.py fills one."""

from pathlib import Path

from prometheus_client.mmap_dict import MmapedDict

from phlareweb.server.probes.metric_files import MetricFile


def test_new_series_need_no_other_file_descriptor_or_path(tmp_path: Path) -> None:
    """A process may be at its limit of open files, or the folder may have been cleaned up."""
    (tmp_path / "metrics").mkdir()
    file, keys = MetricFile(str(tmp_path / "metrics/counter.db")), [f"{number:0100}" for number in range(2000)]
    file.write_value(keys[0], 1, 0)
    (tmp_path / "metrics").rename(tmp_path / "moved")
    for key in keys:
        file.write_value(key, 2, 0)
    file.close()
    stored = MmapedDict.read_all_values_from_file(tmp_path / "moved/counter.db")
    assert {key: value for key, value, *_ in stored} == dict.fromkeys(keys, 2)
