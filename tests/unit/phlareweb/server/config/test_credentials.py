"""No value that a deployment template has published works as a key or token."""

from contextlib import nullcontext
from pathlib import Path

import pytest

from phlareweb.server.config.checks import reject_bad_environment
from phlareweb.server.config.credentials import credentials
from phlareweb.server.config.env import Environment


@pytest.mark.parametrize("placeholder", ["change-me", "change-me-too"])
@pytest.mark.parametrize("variable", ["PHLARE_SECRET_KEY", "PHLARE_ADMIN_TOKEN", "PHLARE_METRICS_TOKEN"])
@pytest.mark.parametrize("is_in_file", [False, True])
def test_a_placeholder_is_never_used_and_only_the_key_prevents_the_start(
    tmp_path: Path, variable: str, placeholder: str, is_in_file: bool
) -> None:
    (tmp_path / "mounted").write_text(f"{placeholder}\n")
    env = Environment({f"{variable}_FILE": str(tmp_path / "mounted")} if is_in_file else {variable: placeholder})
    secrets = credentials(env, tmp_path, needs_admin_token=True)
    assert placeholder not in secrets
    assert secrets.secret_key
    (problem,) = env.problems
    assert problem.hint.startswith(f"Set {variable} to ")
    with pytest.raises(SystemExit) if variable == "PHLARE_SECRET_KEY" else nullcontext():
        reject_bad_environment(env)


def test_a_placeholder_from_a_restored_backup_is_rejected_until_the_variable_is_set(tmp_path: Path) -> None:
    for name in ("secret_key", "admin_token"):
        (tmp_path / name).write_text("change-me\n")
    env = Environment({"PHLARE_SECRET_KEY": "ours"})
    assert credentials(env, tmp_path, needs_admin_token=True) == ("ours", "", True, "")
    assert [problem.variable for problem in env.problems] == ["PHLARE_ADMIN_TOKEN"]
