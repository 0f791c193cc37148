"""Records ``data.tar.xz`` and ``answers.json``. Run it in a checkout of 0.5.0 (commit 9c0aceb), with its tests:

    PYTHONPATH=. python path/of/record.py path/of/output

A cluster receives profiles for two tenants, from a real agent and from files. When all processes are killed, half of
the profiles are in blocks and the rest are only in the ingesters' WALs. Any later version that opens the data folder
must return the responses that the cluster gave just before the kill.
"""

import json
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from urllib.parse import urlencode

from tests.integration.cluster.cluster import OF_ANY_TIME, ROOT, Cluster, clean_environment

from ingest.demo.library import load_recordings

PASSWORD = "a password of 2026"
#: Nothing here is read when a data folder is opened.
LEFT_OUT = ("metrics", "static", "run", "redis", "up.log")

AGENT = """
import sys, time, pyroscope
pyroscope.configure(application_name="agent", server_address=sys.argv[1], basic_auth_username="x",
                    basic_auth_password=sys.argv[2], tags={"region": "eu-west"})
def work(until):
    while time.time() < until:
        sum(range(1000))
work(time.time() + 12)
pyroscope.shutdown()
"""


def main(output: Path) -> None:
    with tempfile.TemporaryDirectory() as folder:
        cluster = Cluster(
            Path(folder) / "data",
            environment={**OF_ANY_TIME, "PHLARE_MULTITENANCY_ENABLED": "1", "PHLARE_ACCESS_ENABLED": "1"},
        )
        cluster.start(600)
        try:
            answers = fill(cluster)
        finally:
            cluster.kill_everything()
        (output / "answers.json").write_text(json.dumps(answers, separators=(",", ":")) + "\n")
        with tarfile.open(output / "data.tar.xz", "w:xz", preset=9) as archive:
            archive.add(cluster.data_dir, "data", filter=lambda one: None if one.name[5:] in LEFT_OUT else one)


def fill(cluster: Cluster) -> dict[str, object]:
    subprocess.run(
        [sys.executable, "manage.py", "createsuperuser", "--noinput", "--username=operator", "--email="],
        cwd=ROOT,
        env={**clean_environment(), "PHLARE_DATA_DIR": str(cluster.data_dir), "DJANGO_SUPERUSER_PASSWORD": PASSWORD},
        check=True,
    )
    cluster.manage("tenant", "set", "team-a", "max-profile-size-bytes", "8MiB")
    cluster.manage("tenant", "set", "team-b", "max-label-names-per-series", "20")
    tokens = {
        tenant: cluster.manage(
            "tokens", "create", tenant, "--name=everything", "--scope=push", "--scope=query", "--scope=admin"
        ).strip()
        for tenant in ("team-a", "team-b")
    }
    started_ms = time.time_ns() // 1_000_000 - 600_000
    for token in tokens.values():
        while ask(cluster, token, "GET", "/api/v1/whoami") is None:
            time.sleep(0.5)
    push_recordings(cluster, tokens["team-a"], "1", started_ms)
    push_recordings(cluster, tokens["team-b"], "2", started_ms)
    for number in range(3):
        print(cluster.manage("ring", "flush", f"ingester-{number}", "--wait"))
    push_recordings(cluster, tokens["team-a"], "3", started_ms + 300_000)
    subprocess.run([sys.executable, "-c", AGENT, f"http://127.0.0.1:{cluster.port}", tokens["team-a"]], check=True)
    setting = {"setting": {"name": "theme", "value": "dark", "modifiedAt": str(started_ms)}}
    assert ask(cluster, tokens["team-a"], "POST", "/settings.v1.SettingsService/Set", setting) is not None
    return {"password": PASSWORD, "tokens": tokens, "asked": questions(cluster, tokens, started_ms)}


def push_recordings(cluster: Cluster, token: str, number: str, time_ms: int) -> None:
    for one in load_recordings():
        if one.name.endswith(f"_{number}"):
            query = urlencode(one.labels)
            status, body, _ = cluster.request(
                "POST",
                f"/api/v1/profiles?{query}",
                one.restamped(time_ms * 1_000_000),
                {"Authorization": f"Bearer {token}"},
            )
            assert status == 200, body


def questions(cluster: Cluster, tokens: dict[str, str], started_ms: int) -> list[dict[str, object]]:
    """Query each tenant's labels, services, series, profile types and flame graphs. Return requests and responses."""
    asked = []
    spread = {"from": str(started_ms - 60_000), "until": str(started_ms + 1_800_000)}
    for tenant, token in tokens.items():

        def remember(path: str, tenant: str = tenant, token: str = token, **parameters: str) -> dict[str, object]:
            address = f"{path}?{urlencode({**spread, **parameters})}"
            answer = ask(cluster, token, "GET", address)
            assert isinstance(answer, dict)
            answer = {name: value for name, value in answer.items() if name not in ("sources", "max_self")}
            asked.append({"tenant": tenant, "path": address, "answer": answer})
            return answer

        remember("/api/v1/labels")
        remember("/api/v1/labels/service_name/values")
        remember("/api/v1/series")
        for one in remember("/api/v1/profile-types")["profile_types"]:
            remember("/api/v1/flamegraph", query="{}", profile_type=one["id"], max_nodes="12")
    return asked


def ask(cluster: Cluster, token: str, method: str, path: str, document: object = None) -> object:
    headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
    body = None if document is None else json.dumps(document).encode()
    status, answer, _ = cluster.request(method, path, body, headers)
    return json.loads(answer) if status == 200 else None


if __name__ == "__main__":
    main(Path(sys.argv[1]))
