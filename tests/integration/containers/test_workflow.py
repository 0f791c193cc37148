"""The GitHub workflow's shell steps on the last commit, in a bare Debian root. Its actions are not run."""

import shutil
import subprocess

import pytest
import yaml

from ingest.jit import kernel_cache
from tests.support.cluster.launcher import ROOT
from tests.support.hosts.images import build, run_step

pytestmark = [pytest.mark.integration, pytest.mark.timeout(3600)]

JOB = yaml.safe_load((ROOT / ".github" / "workflows" / "ci.yml").read_text())["jobs"]["stage"]
PREPARATION, STAGE = (step["run"] for step in JOB["steps"] if "run" in step)


@pytest.fixture(scope="module")
def container(tmp_path_factory):
    dockerfile = f"FROM {JOB['container']['image']}\nENV HOME=/root GITHUB_WORKSPACE=/checkout\nWORKDIR /checkout"
    image = build(dockerfile, ROOT, tmp_path_factory.mktemp("workflow") / "root")
    run_step(image, PREPARATION)
    # In place of the actions "checkout" and "cache".
    subprocess.run(["git", "clone", "--depth=1", ROOT.as_uri(), image.root / "checkout"], check=True)
    shutil.copytree(kernel_cache.root(), image.root / "root/.cache/phlareweb-tests/kernels")
    yield image
    shutil.rmtree(image.root)


@pytest.mark.parametrize("stage", ["docs", "unit", "lint"])
def test_the_first_stages_need_nothing_else(container, stage, capfd):
    run_step(container, STAGE.replace("${{ matrix.stage }}", stage))
    assert f"== {stage} took" in capfd.readouterr().out


def test_the_distributions_old_node_is_rejected_before_any_test(container, capfd):
    with pytest.raises(subprocess.CalledProcessError, match="status 2"):
        run_step(container, ".ci/run pages")
    assert "Node 20 or later" in capfd.readouterr().err
