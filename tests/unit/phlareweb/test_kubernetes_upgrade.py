"""deploy/kubernetes/upgrade.sh against a fake ``kubectl`` that responds from variables and records all changes."""

import os
import subprocess
from pathlib import Path

SCRIPT = Path(__file__).resolve().parents[3] / "deploy" / "kubernetes" / "upgrade.sh"
#: The zone DOWN is not ready until its pods are deleted, BROKEN never after that; pushes wait for the zone BEHIND.
KUBECTL = r"""#!/usr/bin/env bash
shift 2
zone=$(grep -o 'zone-[abc]' <<<"$*" | head -1)
is_ready() { if grep -q "zone=$zone" "$CHANGES"; then [ "$zone" != "$BROKEN" ]; else [ "$zone" != "$DOWN" ]; fi; }
case "$*" in
    apply*) echo "apply ${*: -1}" >>"$CHANGES" ;;
    delete*|"rollout restart"*) echo "$*" >>"$CHANGES" ;;
    "get statefulset --selector"*) printf 'statefulset.apps/ingester-zone-%s\n' a b c ;;
    "get deployment redis"*) echo "$REDIS" ;;
    "get secret/"*) echo "$REDIS_PASSWORD" ;;
    "get job/migrate"*) echo "$MIGRATION" ;;
    *.labels.zone*) echo "$zone" ;;
    *.readyReplicas*) ! is_ready || echo 1 ;;
    *.spec.replicas*|*eneration*) echo 1 ;;
    "get pod/"*) if is_ready; then echo True; else echo False; fi ;;
    *.spec.template*) [ -z "$NEW_IMAGE" ] || wc -l <"$CHANGES" ;;
    exec*) echo "$2  $([ "$zone" = "$BEHIND" ] && echo 40 || echo 0)  0  -  yes" ;;
esac
"""
BEFORE = [
    "apply app notin (migrate, ingester, worker, beat, web, redis, secrets)",
    "delete job migrate --ignore-not-found",
    "apply app=migrate",
    "apply app=ingester",
]
AFTER = ["apply app=worker", "apply app=beat", "apply app=web"]


def upgrade(folder: Path, **state: str) -> tuple[int, list[str]]:
    """Return the exit status and the changes, in order."""
    (folder / "kubectl").write_text(KUBECTL)
    (folder / "kubectl").chmod(0o700)
    changes = folder / "changes"
    changes.touch()
    usual = {"MIGRATION": "Complete", "NEW_IMAGE": "1", "PATIENCE_SECONDS": "0", "CHANGES": str(changes)}
    variables = {"PATH": f"{folder}:{os.environ['PATH']}", **usual, **state}
    done = subprocess.run([SCRIPT, "overlay"], env=variables, capture_output=True, check=False)
    return done.returncode, changes.read_text().splitlines()


def restarts(zones: str) -> list[str]:
    return [f"delete pod --selector app=ingester,zone=zone-{zone}" for zone in zones]


def test_the_database_comes_first_then_zone_after_zone_and_web_last(tmp_path: Path) -> None:
    assert upgrade(tmp_path) == (0, [*BEFORE, *restarts("abc"), *AFTER])


def test_new_settings_alone_restart_everything_as_well(tmp_path: Path) -> None:
    _, changes = upgrade(tmp_path, NEW_IMAGE="")
    assert changes[-5::2] == [f"rollout restart deployment/{role}" for role in ("worker", "beat", "web")]


def test_a_migration_that_fails_restarts_nothing(tmp_path: Path) -> None:
    assert upgrade(tmp_path, MIGRATION="FailureTarget Failed") == (1, BEFORE[:3])


def test_a_zone_that_does_not_come_back_is_the_last_thing_changed(tmp_path: Path) -> None:
    assert upgrade(tmp_path, BROKEN="zone-a") == (1, [*BEFORE, *restarts("a")])


def test_no_zone_is_stopped_while_another_is_behind(tmp_path: Path) -> None:
    assert upgrade(tmp_path, BEHIND="zone-c") == (1, BEFORE)


def test_a_zone_that_is_down_goes_first(tmp_path: Path) -> None:
    assert upgrade(tmp_path, DOWN="zone-b") == (0, [*BEFORE, *restarts("bac"), *AFTER])


def test_redis_asks_for_its_password_only_once_all_clients_have_it(tmp_path: Path) -> None:
    assert upgrade(tmp_path, REDIS="deployment.apps/redis") == (1, [])
    status, changes = upgrade(tmp_path, REDIS="deployment.apps/redis", REDIS_PASSWORD="c2VjcmV0")
    assert (status, changes) == (0, [*BEFORE, *restarts("abc"), *AFTER, "apply app=redis"])
