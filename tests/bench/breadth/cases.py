"""What the broad benchmark measures. The lists come from the product, so a new command, page or tool is included."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlencode

from ingest.profiles.exports.formats import ExportFormat
from ingest.profiles.formats.detect import FileFormat
from phlareweb.cli.main import cli
from phlareweb.common.profiles.call_types import CPU_TIME
from phlareweb.server.launcher.command_list import COMMANDS
from tests.bench.breadth.files import CallTree, otlp, unrelated_stacks
from tests.support.cluster.cluster import Cluster, clean_environment

#: A service, endpoint and function of the demo.
_SERVICE, _ROUTE, _FUNCTION = "tracking", "/orders", "tracking_code"
_TIMEOUT_SECONDS = 300
_JSON = {"Content-Type": "application/json", "Accept": "application/json, text/event-stream"}
_LIST_PAGES = """
import json
from django.http import HttpRequest
from ingest.ui.service import tab_contents
from ingest.ui.urls import urlpatterns
paths = [f"/{page.pattern}" for page in urlpatterns]
print(json.dumps([paths, list(tab_contents(HttpRequest(), is_script=False))]))
"""
#: The URLs among the pages that only receive forms, or need access control.
_FORMS = ("/aside", "/destinations", "/accounts/")
#: The commands whose exit code is a verdict on the data.
_WITH_VERDICT = ("compare", "doctor")
#: The options with which a saved run is shown. The function and the line are those of the outermost frame.
_SHOW_OPTIONS = (
    [], ["--tree"], ["--json"], ["--packages=package1"], ["step_0_0"], ["layer0.py:7"], ["--against=earlier.json"],
    ["--html=run.html"],
)  # fmt: skip
_STACKS_PER_SERVICE = 10


class CaseFailedError(Exception):
    """A request or command did not succeed, so its cost means nothing."""


@dataclass(frozen=True)
class Installation:
    """A checkout with its running server."""

    checkout: Path
    cluster: Cluster

    def request(self, path: str, body: bytes | None = None, headers: Mapping[str, str] | None = None) -> bytes:
        method = "GET" if body is None else "POST"
        status, content, _ = self.cluster.request(method, path, body, headers, _TIMEOUT_SECONDS)
        if status != 200:
            raise CaseFailedError(f"status {status}: {content[:200]!r}")
        return content

    def get(self, path: str, parameters: Mapping[str, str]) -> bytes:
        return self.request(f"{path}?{urlencode(parameters)}")

    def call_mcp(self, method: str, **parameters: object) -> dict:
        call = {"jsonrpc": "2.0", "id": 1, "method": method, "params": parameters}
        response = json.loads(self.request("/mcp", json.dumps(call).encode(), _JSON))
        if "error" in response or response["result"].get("isError"):
            raise CaseFailedError(str(response)[:300])
        return response["result"]

    def run(self, program: str, *arguments: str) -> str:
        folder, url = self.cluster.data_dir, f"http://127.0.0.1:{self.cluster.port}"
        # An installed program has cached bytecode.
        variables = {"PHLARE_URL": url, "PHLARE_DATA_DIR": str(folder), "PYTHONDONTWRITEBYTECODE": ""}
        done = subprocess.run(
            [self.checkout / ".venv/bin" / program, *arguments],
            cwd=folder.parent,
            env=clean_environment() | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            check=False,
        )
        if done.returncode and not (arguments[0] in _WITH_VERDICT and done.stdout):
            raise CaseFailedError(f"exit code {done.returncode}: {(done.stdout + done.stderr)[-300:]}")
        return done.stdout


@dataclass(frozen=True)
class Inputs:
    """The inputs of one round. They differ between rounds, so that no result comes from a cache."""

    number: int
    tree: CallTree
    file_of: Callable[[FileFormat], bytes]  #: the round's generated profile

    @property
    def since(self) -> str:
        return f"now-{3599 - 61 * self.number}s"

    def service(self, file_format: FileFormat) -> str:
        return f"{file_format}-{self.number}"

    def selector(self, file_format: FileFormat = FileFormat.PPROF) -> str:
        return f'{{service_name="{self.service(file_format)}"}}'

    @property
    def query(self) -> dict[str, str]:
        """The parameters that select the generated profile."""
        return {"query": self.selector(), "profile_type": CPU_TIME.id, "from": self.since}


class Case(NamedTuple):
    name: str
    #: Builds the input, and returns the work that is measured.
    prepare: Callable[[Installation, Inputs], Callable[[], object]]


def upload(file_format: FileFormat, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    parameters = {"service_name": inputs.service(file_format), "time": "now"}
    if file_format in (FileFormat.PSTATS, FileFormat.COLLAPSED):  # they do not say what they measure
        parameters |= {"type": "cpu", "sample_rate": "100"}
    return partial(installation.request, f"/api/v1/upload?{urlencode(parameters)}", inputs.file_of(file_format))


def _unrelated_upload(installation: Installation, inputs: Inputs) -> Callable[[], object]:
    parameters = {"service_name": f"unrelated-{inputs.number}", "time": "now", "type": "cpu", "sample_rate": "100"}
    return partial(installation.request, f"/api/v1/upload?{urlencode(parameters)}", unrelated_stacks(inputs.tree))


def _host_upload(installation: Installation, inputs: Inputs) -> Callable[[], object]:
    body = otlp(inputs.tree, len(inputs.tree.nodes) // _STACKS_PER_SERVICE)
    return partial(installation.request, "/api/v1/upload?time=now", body)


def _sides(inputs: Inputs) -> dict[str, str]:
    left = {"left_query": f'{{service_name="{_SERVICE}",version="2.3.0"}}', "left_from": inputs.since}
    right = {"right_query": f'{{service_name="{_SERVICE}",version="2.4.0"}}', "right_from": inputs.since}
    return {**left, **right, "profile_type": CPU_TIME.id}


def _page(path: str, tab: str, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    parameters = {
        "/service": {"service": _SERVICE, "tab": tab},
        "/endpoint": {"service": _SERVICE, "route": _ROUTE, "method": "GET"},
        "/report/diff": _sides(inputs),
    }
    times = {} if path == "/" else {"from": inputs.since}  # the home page is live
    return partial(installation.get, path, times | parameters.get(path, {}))


def _query(resource: str, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    parameters = {"diff": _sides(inputs), "compare": _sides(inputs), "labels": {"from": inputs.since}}
    parameters["series"] = {"query": '{namespace="shop"}', "from": inputs.since}
    return partial(installation.get, f"/api/v1/{resource}", parameters.get(resource, inputs.query))


def _export(file_format: ExportFormat, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    return partial(installation.get, "/api/v1/export", {"format": file_format, **inputs.query})


def _tool(tool: dict, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    known = {"service": _SERVICE, "function": _FUNCTION, "from": inputs.since, "endpoint": f"GET {_ROUTE}"}
    if tool["name"] == "compare":
        known["base"] = 'version="2.3.0"'
    arguments = {name: value for name, value in known.items() if name in tool["inputSchema"]["properties"]}
    return partial(installation.call_mcp, "tools/call", name=tool["name"], arguments=arguments)


def _client_arguments(inputs: Inputs) -> dict[str, list[str]]:
    since, selector, sides = f"--from={inputs.since}", inputs.selector(), _sides(inputs)
    return {
        **{name: [] for name in ("doctor", "limits")},
        **{name: [since] for name in ("types", "findings", "report", "costs")},
        **{name: [_SERVICE, since] for name in ("endpoints", "deaths", "runs", "outcomes")},
        **{name: [selector, since] for name in ("query", "top")},
        **{name: [_FUNCTION, since] for name in ("history", "where")},
        **{name: [_SERVICE] for name in ("checks", "running")},
        "run": ["--", "python3", "-c", "pass"],
        "push": ["profile.pb", f"--service=pushed-{inputs.number}"],
        "diff": [selector, since, f"--against={sides['right_query']}"],
        "compare": [f"--base={sides['left_query']}", f"--head={sides['right_query']}", since],
        "lines": [_SERVICE, f"GET {_ROUTE}", since],
        "export": [selector, since, "--format=pprof", "--output=exported.pb.gz"],
        "tail": ["--once"],
        "debuginfo": ["list"],
    }


_SERVER_ARGUMENTS = {
    "tokens": ["list"],
    "tenant": ["show", "anonymous"],
    "rules": ["show"],
    "verify": [],
    "deletions": ["list"],
    "retention": ["preview"],
    "ring": ["status"],
    "queues": ["list"],
    "compaction": ["status"],
    "catalogue": ["list"],
    "installation": ["status"],
    "shell": ["--command=pass"],
}


def _client_command(name: str, installation: Installation, inputs: Inputs) -> Callable[[], object]:
    if name == "push":
        (installation.cluster.data_dir.parent / "profile.pb").write_bytes(inputs.file_of(FileFormat.PPROF))
    return partial(installation.run, "phlare", name, *_client_arguments(inputs).get(name, ["--help"]))


def _show(options: list[str], installation: Installation, inputs: Inputs) -> Callable[[], object]:
    for name in ("run.json", "earlier.json"):
        (installation.cluster.data_dir.parent / name).write_bytes(inputs.file_of(FileFormat.PHLARE_RUN))
    return partial(installation.run, "phlare", "show", "run.json", *options)


def _server_command(arguments: list[str], installation: Installation, _inputs: Inputs) -> Callable[[], object]:
    return partial(installation.run, "phlareweb", *arguments)


def requests(installation: Installation) -> Iterator[Case]:
    """Yield the uploads, exports, pages and MCP tools, and the queries of the pages that a script draws."""
    for file_format in FileFormat:
        yield Case(f"upload {file_format}", partial(upload, file_format))
    for export_format in ExportFormat:
        yield Case(f"export {export_format}", partial(_export, export_format))
    for resource in ("flamegraph", "top", "functions", "timeline", "diff", "compare", "labels", "series"):
        yield Case(f"query {resource}", partial(_query, resource))
    paths, tabs = json.loads(installation.run("phlareweb", "shell", "--no-imports", f"--command={_LIST_PAGES}"))
    for path in paths:
        if not path.startswith(_FORMS):
            for tab in tabs if path == "/service" else [""]:
                yield Case(f"page {path} {tab}".strip(), partial(_page, path, tab))
    for tool in installation.call_mcp("tools/list")["tools"]:
        yield Case(f"tool {tool['name']}", partial(_tool, tool))


def unusual_uploads() -> Iterator[Case]:
    """Yield uploads of other shapes. They come last, because their services would slow the other cases down."""
    yield Case("upload collapsed, without common callers", _unrelated_upload)
    yield Case("upload otlp, of many services", _host_upload)


def commands() -> Iterator[Case]:
    """Yield the commands. One that changes the installation, or needs more than its data, only shows its help."""
    with_arguments = _client_arguments(Inputs(0, CallTree([], []), lambda _: b""))
    for name in cli.commands:
        yield Case(f"phlare {name}{'' if name in with_arguments else ' --help'}", partial(_client_command, name))
    yield Case("phlare --version", lambda installation, _: partial(installation.run, "phlare", "--version"))
    for options in _SHOW_OPTIONS:
        yield Case(" ".join(["phlare show run.json", *options]), partial(_show, options))
    for name in (name for group in COMMANDS.values() for name in group):
        arguments = [name, *_SERVER_ARGUMENTS.get(name, ["--help"])]
        yield Case(" ".join(["phlareweb", *arguments]), partial(_server_command, arguments))
