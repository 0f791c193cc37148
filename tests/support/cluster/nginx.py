"""The nginx files of deploy/ on the loopback address. Only addresses and paths differ from the shipped files."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path

from tests.support.cluster.launcher import ROOT

NGINX = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
_SHIPPED = ROOT / "deploy" / "nginx"
_LOOPBACK = "127.0.0.1"


def configure_nginx(folder: Path, ports: Mapping[str, int], with_sso: bool = False) -> list[str]:
    """Write the configuration and the certificate ``tls.crt`` into a folder; return the command that starts nginx.

    ``ports`` maps each address in the shipped files, such as ``web-0.example:4040`` or ``443``, to a local port.
    """

    def localised(name: str) -> str:
        text = (_SHIPPED / name).read_text(encoding="utf-8").replace("/etc/phlareweb", str(folder))
        return re.sub(
            r"(server |listen |http://)((?:[\w.-]+:)?\d+)\b",
            lambda found: f"{found[1]}{_LOOPBACK}:{ports[found[2]]}",
            text,
        )

    subprocess.run(
        ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj",
         "/CN=profiles.example", "-addext", f"subjectAltName=IP:{_LOOPBACK}", "-keyout", folder / "tls.key",
         "-out", folder / "tls.crt"],
        check=True, capture_output=True,
    )  # fmt: skip
    if with_sso:
        (folder / "nginx").mkdir()
        (folder / "nginx" / "sso.conf").write_text(localised("sso.conf"))
    paths = "".join(f"{kind}_temp_path {folder};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    # A single process, which keeps the test's user and so can use the test's folder.
    (folder / "nginx.conf").write_text(
        f"daemon off; master_process off; pid {folder}/nginx.pid; events {{}}\n"
        f"http {{ access_log off; {paths}\n{localised('phlareweb.conf')}}}\n"
    )
    return [str(NGINX), "-e", "stderr", "-c", str(folder / "nginx.conf")]
