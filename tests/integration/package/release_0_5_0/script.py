"""A user's script for 0.5.0, using only the standard library. It must keep working unchanged.

    python script.py DATA_DIR     # in the folder of manage.py

Opens a data folder written by 0.5.0, uses that release's settings, flags, commands and routes, and compares the results
with that release's responses. The one exception is in-use memory: 0.5.0 summed it over all profiles, and it is now an
average that each source rounds. If there are differences, prints a line for each and exits with status 1.
"""

import http.client
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.parse import urlencode

HERE = Path(__file__).parent
DATA_DIR = sys.argv[1]
RECORDED = json.loads((HERE / "answers.json").read_text())
TOKENS = RECORDED["tokens"]
CPU = "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
with socket.socket() as probe:
    probe.bind(("127.0.0.1", 0))
    PORT = probe.getsockname()[1]

SETTINGS = {
    "PHLARE_MULTITENANCY_ENABLED": "1",
    "PHLARE_ACCESS_ENABLED": "yes",
    "PHLARE_METRICS_TOKEN": "metrics",
    "PHLARE_LOG_FORMAT": "json",
    "PHLARE_QUERY_MINIMIZE_ENABLED": "off",
    "PHLARE_HEAD_MAX_AGE_SECONDS": "1h30m",
    # The profiles are as old as the release.
    "PHLARE_LIMIT_REJECT_OLDER_THAN": "0",
    "PHLARE_LIMIT_REJECT_NEWER_THAN": "0",
    "PHLARE_LIMIT_OUT_OF_ORDER_WINDOW": "366d",
    "PHLARE_LIMIT_MAX_QUERY_LOOKBACK": "0",
    "PHLARE_LIMIT_MAX_QUERY_LENGTH": "0",
}
ENVIRONMENT = {**os.environ, **SETTINGS, "PHLARE_DATA_DIR": DATA_DIR, "PHLARE_URL": f"http://127.0.0.1:{PORT}"}
problems = []


def expect(condition, what):
    if not condition:
        problems.append(str(what)[:1500])


def request(method, path, token="", body=None, **headers):
    connection = http.client.HTTPConnection("127.0.0.1", PORT, timeout=60)
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    try:
        connection.request(method, path, body, headers)
        response = connection.getresponse()
        return response.status, response.read()
    finally:
        connection.close()


def is_part(expected, got, within):
    """Return whether ``got`` contains all of ``expected``. Integers may differ by ``within``; new keys are allowed."""
    if isinstance(expected, dict):
        return isinstance(got, dict) and all(is_part(value, got.get(name), within) for name, value in expected.items())
    if isinstance(expected, list):
        return len(expected) == len(got) and all(is_part(*pair, within) for pair in zip(expected, got, strict=True))
    return expected == got or (isinstance(expected, int) and abs(expected - got) <= within)


def run(*command, token="", code=0):
    """Run a command; returns what it printed."""
    done = subprocess.run(
        [sys.executable, *command],
        env={**ENVIRONMENT, "PHLARE_TOKEN": token},
        capture_output=True,
        text=True,
        stdin=subprocess.DEVNULL,
    )
    expect(done.returncode == code, f"{command} ended with {done.returncode}: {done.stderr[-800:]}")
    return done.stdout


def the_data_is_whole():
    for one in RECORDED["asked"]:
        status, body = request("GET", one["path"], TOKENS[one["tenant"]])
        expect(status == 200, f"{one['path']}: {status} {body[:300]}")
        is_whole = status != 200 or is_part(one["answer"], json.loads(body), one.get("within", 0))
        expect(is_whole, f"{one['path']} differs: {body[:300]}")
    status, body = request(
        "POST", "/settings.v1.SettingsService/Get", TOKENS["team-a"], b"{}", Content_Type="application/json"
    )
    expect(status == 200 and b'"dark"' in body, f"settings of pages: {status} {body}")
    expect(request("GET", "/api/v1/whoami", "phl_of_nobody")[0] == 401, "access control is off")


def pushes_are_taken():
    token = TOKENS["team-b"]
    form = {"Content_Type": "text/plain"}
    now = int(time.time())
    stacks = b"main;work 7\nmain;rest 3\n"
    ingest = urlencode({"name": "script-ingest{region=eu}", "from": now - 10, "until": now, "format": "folded"})
    upload = urlencode({"service_name": "script-upload", "type": "cpu", "time": str(now), "format": "collapsed"})
    for path in (f"/ingest?{ingest}", f"/pyroscope/ingest?{ingest}", f"/api/v1/upload?{upload}"):
        status, body = request("POST", path, token, stacks, **form)
        expect(status == 200, f"POST {path}: {status} {body[:300]}")
    window = {"from": "now-5m", "until": "now"}
    status, body = request("GET", f"/api/v1/labels/service_name/values?{urlencode(window)}", token)
    expect({"script-ingest", "script-upload"} <= set(json.loads(body).get("names", [])), f"services: {status} {body}")


def routes_answer():
    token = TOKENS["team-a"]
    start, until = (
        RECORDED["asked"][0]["path"].partition("?")[2].replace("&", "=").split("=")[place] for place in (1, 3)
    )
    chosen = urlencode({"query": "{}", "profile_type": CPU, "from": start, "until": until})
    formats = ("pprof", "collapsed", "speedscope", "svg", "html", "csv", "parquet", "dot")
    for path in (
        *(f"/api/v1/{name}?{chosen}" for name in ("profile", "timeline", "heatmap", "top")),
        *(f"/api/v1/export?{chosen}&format={name}" for name in formats),
        f"/pyroscope/render?{urlencode({'query': CPU + '{}', 'from': start, 'until': until})}",
        "/api/v1/inbox", "/api/v1/inbox/hours", "/api/v1/limits", "/api/v1/whoami", "/api/v1/tokens",
        "/api/v1/status/buildinfo", "/api/v1/openapi.json", "/ready", "/healthz",
    ):  # fmt: skip
        status, body = request("GET", path, token)
        expect(status == 200, f"GET {path}: {status} {body[:300]}")
    admin = Path(DATA_DIR, "admin_token").read_text().strip()
    for path in ("/api/v1/ring", "/api/v1/ring/history", "/api/v1/ring/audit", "/api/v1/status",
                 "/api/v1/status/config", "/api/v1/tenant_limits?tenant=team-a", "/api/v1/audit"):  # fmt: skip
        status, body = request("GET", path, admin, X_Scope_OrgID="team-a")
        expect(status == 200, f"GET {path}: {status} {body[:300]}")
    expect(request("GET", "/metrics", "metrics")[0] == 200, "GET /metrics")
    start_ms, until_ms = int(start), int(until)
    body = json.dumps({"profileTypeID": CPU, "labelSelector": "{}", "start": start_ms, "end": until_ms}).encode()
    for method in ("SelectMergeStacktraces", "SelectSeries", "Diff"):
        one = json.loads(body)
        sent = {"left": one, "right": one} if method == "Diff" else {**one, "step": 15.0}
        status, answer = request(
            "POST",
            f"/querier.v1.QuerierService/{method}",
            token,
            json.dumps(sent).encode(),
            Content_Type="application/json",
        )
        expect(status == 200, f"{method}: {status} {answer[:300]}")


def commands_run():
    token = TOKENS["team-a"]
    start, until = (
        RECORDED["asked"][0]["path"].partition("?")[2].replace("&", "=").split("=")[place] for place in (1, 3)
    )
    spread = ("--from", start, "--until", until)
    admin = Path(DATA_DIR, "admin_token").read_text().strip()
    folded = Path(DATA_DIR, "stacks.folded")
    folded.write_text("main;work 5\n")
    manage = [
        (("tenant", "show", "team-a"), "8MiB"),
        (("tenant", "set", "team-b", "max-label-names-per-series", "default"), ""),
        (("tenant", "history", "team-a", "--limit", "5"), "8MiB"),
        (("tokens", "list", "team-a", "--json"), "everything"),
        (("ring", "status", "--json"), "ingester-2"),
        (("ring", "read-only", "ingester-1", "--off"), ""),
        (("queues", "list"), "ingester-0"),
        (("catalogue", "list", "--tenant", "team-b"), "team-b"),
        (("retention", "preview", "--tenant", "team-a", "--period", "0"), ""),
    ]
    client = [
        (("types", "--json", *spread), "process_cpu"),
        (("query", "{}", "--type", CPU, "--depth", "3", "--least", "0.5", *spread), "total"),
        (("top", "{}", "--limit", "3", "--json", *spread), ""),
        (("diff", "{}", "--before", "5m", "--limit", "3", *spread), ""),
        (("export", "{}", "--format", "collapsed", "-o", "-", *spread), ";"),
        (("push", str(folded), "--service", "pushed", "-l", "a=b", "--type", "cpu", "--time", "now"), "1 profile"),
        (("tail", "--once", "--json"), ""),
        (("limits", "--json"), ""),
        (("tokens", "list", "--json"), "everything"),
        (("doctor", "--json", "--flush", "--admin-token", admin), '"healthy": true'),
    ]  # fmt: skip
    with ThreadPoolExecutor(2) as pool:
        ended = [
            *((command, text, pool.submit(run, "manage.py", *command)) for command, text in manage),
            *((command, text, pool.submit(run, "-m", "ingest.cli", *command, token=token)) for command, text in client),
        ]
        for command, text, output in ended:
            expect(text in output.result(), f"{command} printed {output.result()[:500]}")


def settings_are_understood():
    lines = [line for line in (HERE / "settings.env").read_text().splitlines() if not line.startswith("#")]
    done = subprocess.run(
        [sys.executable, "manage.py", "check", "--tag", "phlare", "--fail-level", "WARNING"],
        env={**os.environ, **dict(line.split("=", 1) for line in lines), "PHLARE_DATA_DIR": DATA_DIR},
        capture_output=True,
        text=True,
    )
    expect(done.returncode == 0, f"settings: {done.stderr}")


def main():
    up = subprocess.Popen(
        [sys.executable, "manage.py", "up", "--bind", "127.0.0.1", "--port", str(PORT), "--grpc-port", "0",
         "--data-dir", DATA_DIR, "--ingesters", "3", "--zones", "3", "--replication-factor", "3", "--web-workers", "1"],
        env={**os.environ, **SETTINGS},
        stdout=subprocess.PIPE,
        text=True,
    )  # fmt: skip
    said = []
    reader = threading.Thread(target=lambda: said.extend(up.stdout), daemon=True)
    reader.start()
    try:
        deadline = time.monotonic() + 300
        while True:
            try:
                if request("GET", "/ready")[0] == 200:
                    break
            except OSError:
                pass
            if up.poll() is not None or time.monotonic() > deadline:
                sys.exit("up is not ready:\n" + "".join(said)[-4000:])
            time.sleep(0.2)
        for step in (the_data_is_whole, pushes_are_taken, routes_answer, commands_run, settings_are_understood):
            started = time.monotonic()
            step()
            print(f"{step.__name__}: {time.monotonic() - started:.1f} s", flush=True)
    finally:
        up.send_signal(signal.SIGINT)
        expect(up.wait(120) == 0, f"up ended with {up.returncode}")
        reader.join(10)
    print("\n".join(problems))
    sys.exit(bool(problems))


if __name__ == "__main__":
    main()
