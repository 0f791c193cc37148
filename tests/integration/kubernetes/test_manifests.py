"""deploy/kubernetes on a real API server on loopback. There are no nodes or controllers, so no pod runs."""

import base64
import json
import os
import secrets
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from tests.support.cluster.cluster import ROOT, free_port
from tests.support.waiting import wait_for

pytestmark = pytest.mark.integration

MANIFESTS = ROOT / "deploy" / "kubernetes"
QUOTA = {"requests.cpu": "100", "requests.memory": "100Gi", "limits.memory": "100Gi"}


def kubectl(*arguments: str, stdin: Any = None) -> str:
    """Run kubectl in our namespace, with ``stdin`` as JSON, and return its output."""
    command = ["kubectl", "--namespace=phlareweb", *arguments]
    done = subprocess.run(command, input=json.dumps(stdin), capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module", autouse=True)
def installed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Start an API server, make it the only one that kubectl knows, and apply the manifests."""
    folder = tmp_path_factory.mktemp("kubernetes")
    etcd, peer = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    port, token, key = free_port(), secrets.token_hex(), folder / "accounts.key"
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    subprocess.run(["openssl", "genrsa", "-out", key, "2048"], check=True, capture_output=True)
    server = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(folder / "apiserver.crt")}
    config = {
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    (folder / "config").write_text(json.dumps(config))
    commands = [
        ["etcd", f"--data-dir={folder}/etcd", f"--listen-client-urls={etcd}", f"--advertise-client-urls={etcd}",
         f"--listen-peer-urls={peer}", f"--initial-advertise-peer-urls={peer}", f"--initial-cluster=default={peer}"],
        ["kube-apiserver", f"--etcd-servers={etcd}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
         f"--secure-port={port}", f"--cert-dir={folder}", f"--token-auth-file={folder}/tokens.csv",
         f"--service-account-key-file={key}", f"--service-account-signing-key-file={key}",
         "--service-account-issuer=https://127.0.0.1", "--service-cluster-ip-range=10.0.0.0/24",
         "--endpoint-reconciler-type=none", "--disable-admission-plugins=ServiceAccount"],
    ]  # fmt: skip
    with ExitStack() as stack:
        environment = stack.enter_context(pytest.MonkeyPatch.context())
        environment.setenv("KUBECONFIG", str(folder / "config"))
        environment.setenv("KUBECACHEDIR", str(folder / "cache"))
        log = stack.enter_context((folder / "log").open("wb"))
        for command in commands:
            stack.callback(stack.enter_context(subprocess.Popen(command, stdout=log, stderr=log)).kill)
        probe = ["kubectl", "get", "--raw=/readyz"]
        wait_for(lambda: not subprocess.run(probe, capture_output=True).returncode, f"{log.name} says it is ready")
        kubectl("apply", "--kustomize", str(MANIFESTS))
        yield


def test_a_namespace_with_a_quota_admits_every_pod() -> None:
    kubectl("create", "quota", "team", "--hard", ",".join(map("=".join, QUOTA.items())))
    status = {"status": {"hard": QUOTA, "used": dict.fromkeys(QUOTA, "0")}}  # normally written by a controller
    kubectl("patch", "quota", "team", "--subresource=status", "--type=merge", "--patch", json.dumps(status))
    with pytest.raises(AssertionError, match="failed quota"):
        kubectl("run", "without-resources", "--image=phlareweb")
    kubectl("apply", "--filename", str(ROOT / "deploy" / "single" / "kubernetes.yaml"))
    workloads = json.loads(kubectl("get", "jobs,deployments,statefulsets", "--output=json"))["items"]
    assert len(workloads) == 9
    for workload in workloads:
        spec = workload["spec"]["template"]["spec"]
        for claim in workload["spec"].get("volumeClaimTemplates", ()):
            spec.setdefault("volumes", []).append({"name": claim["metadata"]["name"], "emptyDir": {}})
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": workload["metadata"]["name"]}, "spec": spec}
        kubectl("create", "--filename=-", stdin=pod)


def test_an_upgrade_applies_settings_and_leaves_secrets_alone() -> None:
    kubectl("patch", "secret", "secrets", "--patch", json.dumps({"stringData": {"PHLARE_ADMIN_TOKEN": "real"}}))
    kubectl("delete", "configmap", "settings")
    variables = {**os.environ, "NAMESPACE": "phlareweb", "PATIENCE_SECONDS": "0"}
    done = subprocess.run([MANIFESTS / "upgrade.sh", MANIFESTS], env=variables, capture_output=True, text=True)
    assert "until the database is migrated" in done.stderr, "the script gets as far as it can without nodes"
    assert kubectl("get", "configmap", "settings", "--output=name") == "configmap/settings\n"
    assert (
        base64.b64decode(kubectl("get", "secret", "secrets", "--output=jsonpath={.data.PHLARE_ADMIN_TOKEN}")) == b"real"
    )
