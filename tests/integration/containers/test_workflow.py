"""The GitHub workflow's shell steps on the last commit, in a bare Debian root. Its actions are not run."""

import shutil
import subprocess

import pytest
import yaml

from tests.support.cluster.launcher import ROOT
from tests.support.hosts.images import build, run_step

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

JOB = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_text())["jobs"]["tests"]
PREPARATION, RUN = (step["run"] for step in JOB["steps"] if "run" in step)


@pytest.fixture(scope="module")
def container(tmp_path_factory):
    dockerfile = f"FROM {JOB['container']['image']}\nENV HOME=/root GITHUB_WORKSPACE=/checkout\nWORKDIR /checkout"
    image = build(dockerfile, ROOT, tmp_path_factory.mktemp("workflow") / "root")
    run_step(image, PREPARATION)
    # In place of the action "checkout".
    subprocess.run(["git", "clone", "--depth=1", ROOT.as_uri(), image.root / "checkout"], check=True)
    yield image
    shutil.rmtree(image.root)


def test_what_the_actions_install_is_named_before_any_test_if_it_is_missing(container, capfd):
    with pytest.raises(subprocess.CalledProcessError, match="status 2"):
        run_step(container, RUN)

    errors = capfd.readouterr().err
    assert [name for name in ("micromamba", "Go 1.27", "Node 26") if f"CI needs {name}" not in errors] == []
    assert "CI needs python" not in errors
