"""The memory controller in both versions of cgroups."""

from __future__ import annotations

from pathlib import Path

import pytest

from phlareweb.agent.delivery.cgroups import CgroupLocation, MemoryCgroup, locate_cgroup

V1 = "40 32 0:37 {} /sys/fs/cgroup/memory rw,relatime shared:9 - cgroup cgroup rw,memory\n"
V2 = "41 32 0:38 / /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw\n"


@pytest.mark.parametrize(
    ("membership", "mounts", "folder"),
    [
        ("0::/system.slice/shop.service\n", V2, "/sys/fs/cgroup/system.slice/shop.service"),
        ("0::/\n", V2, "/sys/fs/cgroup"),
        ("4:memory:/shop\n0::/\n", V2 + V1.format("/"), "/sys/fs/cgroup/memory/shop"),
        ("4:memory:/docker/4f\n", V1.format("/docker/4f"), "/sys/fs/cgroup/memory"),
        ("4:memory:/other\n", V1.format("/docker/4f"), None),
        ("0::/../outside\n", V2, None),
        ("", V2, None),
    ],
)
def test_a_cgroup_is_found_below_its_mount(membership: str, mounts: str, folder: str | None) -> None:
    location = locate_cgroup(membership, mounts)

    assert (location and str(location.folder)) == folder


def test_the_lowest_limit_applies_and_cached_files_do_not_count(tmp_path: Path) -> None:
    (folder := tmp_path / "pod" / "app").mkdir(parents=True)
    cgroup = MemoryCgroup(CgroupLocation(tmp_path, folder, is_v2=True))
    (folder / "memory.max").write_text("max\n")
    assert cgroup.limit_samples() == {}

    (tmp_path / "memory.max").write_text("204800\n")
    (folder.parent / "memory.max").write_text("102400\n")
    (folder.parent / "memory.current").write_text("81920\n")
    (folder.parent / "memory.stat").write_text("anon 1\ninactive_file 10240\nactive_file 20480\n")

    assert list(cgroup.limit_samples().values()) == [[100, 50]]


@pytest.mark.parametrize(("is_v2", "name"), [(True, "memory.events"), (False, "memory.oom_control")])
def test_a_kill_explains_one_death_and_only_a_recent_one(tmp_path: Path, is_v2: bool, name: str) -> None:
    def count(kills: int) -> None:
        (tmp_path / name).write_text(f"oom_kill_disable 0\noom 9\noom_kill {kills}\n")

    count(5)
    cgroup = MemoryCgroup(CgroupLocation(tmp_path, tmp_path, is_v2))
    assert not cgroup.claim_kill(0)
    count(6)
    assert [cgroup.claim_kill(1), cgroup.claim_kill(1)] == [True, False]
    count(7)
    cgroup.poll(2)
    assert not cgroup.claim_kill(60)


def test_version_1_shows_the_limit_of_a_hidden_ancestor(tmp_path: Path) -> None:
    (tmp_path / "memory.limit_in_bytes").write_text("9223372036854771712\n")
    (tmp_path / "memory.usage_in_bytes").write_text("51200\n")
    (tmp_path / "memory.stat").write_text("hierarchical_memory_limit 102400\n")

    assert list(MemoryCgroup(CgroupLocation(tmp_path, tmp_path, is_v2=False)).limit_samples().values()) == [[100, 50]]
