"""Configuration snippets for each language and tool, which users copy from the "Get started" page.

The placeholders are ``@URL@``, ``@USER@`` (any name works), ``@TOKEN@`` and ``@TENANT@``. Lines with ``@USER@`` or
``@TOKEN@`` are for servers that require a token. Lines with ``@TENANT@`` are for multi-tenant servers without tokens.
:func:`fill_snippet` removes the lines that a server does not need.
"""

from typing import NamedTuple


class Snippet(NamedTuple):
    """One way to send profiles."""

    name: str  #: short, for the URL of the page
    title: str
    description: str  #: what to install and where the code goes
    code: str


SNIPPETS = (
    Snippet(
        "run",
        "Python",
        "Start your program with the phlare command, which comes with the server. No code changes are required.",
        """export PHLARE_TOKEN=@TOKEN@
export PHLARE_TENANT=@TENANT@
phlare run --url @URL@ --service my-service -- python app.py
""",
    ),
    Snippet(
        "python",
        "pyroscope-io",
        "Run pip install pyroscope-io, then add this to your application.",
        """import pyroscope

pyroscope.configure(
    application_name="my-service",
    server_address="@URL@",
    basic_auth_username="@USER@",
    basic_auth_password="@TOKEN@",
    http_headers={"X-Scope-OrgID": "@TENANT@"},
)
""",
    ),
    Snippet(
        "django",
        "Django",
        "Install phlareweb and add phlareweb.agent to INSTALLED_APPS. Views and tasks are added as labels.",
        """export PHLARE_AGENT_URL=@URL@
export PHLARE_AGENT_APPLICATION=my-service
export PHLARE_AGENT_TOKEN=@TOKEN@
export PHLARE_AGENT_TENANT=@TENANT@
gunicorn shop.wsgi
""",
    ),
    Snippet(
        "go",
        "Go",
        "Run go get github.com/grafana/pyroscope-go, then save this as profiling.go next to main.go.",
        """package main

import "github.com/grafana/pyroscope-go"

func init() {
	pyroscope.Start(pyroscope.Config{
		ApplicationName: "my-service",
		ServerAddress:   "@URL@",
		BasicAuthUser:     "@USER@",
		BasicAuthPassword: "@TOKEN@",
		TenantID:          "@TENANT@",
	})
}
""",
    ),
    Snippet(
        "node",
        "Node",
        "Run npm install @pyroscope/nodejs, then add this to your application.",
        """const Pyroscope = require('@pyroscope/nodejs');

Pyroscope.init({
  appName: 'my-service',
  serverAddress: '@URL@',
  flushIntervalMs: 10000, // default: one minute
  basicAuthUser: '@USER@', basicAuthPassword: '@TOKEN@',
  tenantID: '@TENANT@',
});
Pyroscope.start();
""",
    ),
    Snippet(
        "java",
        "Java",
        "Download pyroscope.jar from the pyroscope-java releases. No code changes are required.",
        """export PYROSCOPE_APPLICATION_NAME=my-service
export PYROSCOPE_SERVER_ADDRESS=@URL@
export PYROSCOPE_FORMAT=jfr
export PYROSCOPE_BASIC_AUTH_USER=@USER@
export PYROSCOPE_BASIC_AUTH_PASSWORD=@TOKEN@
export PYROSCOPE_TENANT_ID=@TENANT@
java -javaagent:pyroscope.jar -jar app.jar
""",
    ),
    Snippet(
        "ruby",
        "Ruby",
        "Run gem install pyroscope, then add this to your application.",
        """require "pyroscope"

Pyroscope.configure do |config|
  config.application_name = "my-service"
  config.server_address = "@URL@"
  config.basic_auth_username = "@USER@"
  config.basic_auth_password = "@TOKEN@"
  config.tenant_id = "@TENANT@"
end
""",
    ),
    Snippet(
        "rust",
        "Rust",
        "Run cargo add pyroscope -F backend-pprof-rs, then add this at the start of main.",
        """use pyroscope::backend::{pprof_backend, BackendConfig, PprofConfig};
use pyroscope::pyroscope::PyroscopeAgentBuilder;

let backend = pprof_backend(PprofConfig::default(), BackendConfig::default());
let _agent = PyroscopeAgentBuilder::new("@URL@", "my-service", 100, "pyroscope-rs", "2", backend)
    .basic_auth("@USER@", "@TOKEN@")
    .tenant_id("@TENANT@".to_string())
    .build()
    .unwrap()
    .start()
    .unwrap();
""",
    ),
    Snippet(
        "dotnet",
        ".NET",
        "Copy the two libraries from the pyroscope-dotnet release into the application folder.",
        """export CORECLR_ENABLE_PROFILING=1
export CORECLR_PROFILER={BD1A650D-AC5D-4896-B64F-D6FA25D6B26A}
export CORECLR_PROFILER_PATH=Pyroscope.Profiler.Native.so
export LD_PRELOAD=Pyroscope.Linux.ApiWrapper.x64.so
export PYROSCOPE_PROFILING_ENABLED=1
export PYROSCOPE_APPLICATION_NAME=my-service
export PYROSCOPE_SERVER_ADDRESS=@URL@
export PYROSCOPE_BASIC_AUTH_USER=@USER@
export PYROSCOPE_BASIC_AUTH_PASSWORD=@TOKEN@
export PYROSCOPE_TENANT_ID=@TENANT@
dotnet app.dll
""",
    ),
    Snippet(
        "otlp",
        "OpenTelemetry",
        "Add this HTTP exporter to a collector that receives profiles.",
        """exporters:
  otlphttp:
    profiles_endpoint: @URL@/v1development/profiles
    headers: { Authorization: "Bearer @TOKEN@" }
    headers: { X-Scope-OrgID: "@TENANT@" }
service:
  pipelines:
    profiles: { receivers: [otlp], exporters: [otlphttp] }
""",
    ),
    Snippet(
        "alloy",
        "Alloy",
        "Scrape pprof endpoints, or forward profiles from agents and eBPF.",
        """pyroscope.scrape "programs" {
  targets    = [{ "__address__" = "127.0.0.1:6060", "service_name" = "my-service" }]
  forward_to = [pyroscope.write.phlareweb.receiver]
}

pyroscope.write "phlareweb" {
  endpoint {
    url          = "@URL@"
    bearer_token = "@TOKEN@"
    headers      = { "X-Scope-OrgID" = "@TENANT@" }
  }
}
""",
    ),
    Snippet(
        "curl",
        "curl",
        "Upload a profile file in any supported format. This example uses Python's cProfile.",
        """python3 -m cProfile -o app.pstats -m timeit
curl --data-binary @app.pstats \\
  -H "Authorization: Bearer @TOKEN@" \\
  -H "X-Scope-OrgID: @TENANT@" \\
  "@URL@/api/v1/upload?service_name=my-service"
""",
    ),
)

#: Adds this server to Claude Code. ``--header`` takes several values, so it must not directly precede the name.
AGENT_COMMAND = """claude mcp add \\
  --header "Authorization: Bearer @TOKEN@" \\
  --header "X-Scope-OrgID: @TENANT@" \\
  --transport http phlareweb @URL@/mcp
"""


def fill_snippet(code: str, url: str, *, needs_token: bool, needs_tenant: bool) -> str:
    """Fill in a snippet's URL, and remove the lines that this server does not need.

    The token and the tenant are filled in later by the page.
    """
    lines = []
    for line in code.splitlines():
        is_for_token = "@USER@" in line or "@TOKEN@" in line
        if (is_for_token and not needs_token) or ("@TENANT@" in line and not needs_tenant):
            continue
        lines.append(line)
    return "\n".join(lines).replace("@URL@", url).replace("@USER@", "phlareweb")
