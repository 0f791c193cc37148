"""``make`` lists every target that has a description, beginning with those of a newcomer."""

import re
import subprocess

from tests.support.cluster.launcher import ROOT


def test_every_described_target_is_listed_once_with_its_description():
    described = re.findall(r"^([a-z-]+):.*## (.*)", (ROOT / "Makefile").read_text("utf-8"), re.MULTILINE)
    listed = re.findall(r"^  make (\S+) +(.*)", subprocess.check_output(["make"], cwd=ROOT, text=True), re.MULTILINE)
    assert sorted(listed) == sorted(described)
    assert [name for name, _ in listed[:3]] == ["up", "test", "check"]
