"""The profiler's settings, read from ``PHLARE_AGENT_*`` variables. Under ``phlare run``, all are optional."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from enum import StrEnum

from phlareweb.agent.delivery.validation import is_server_url, parse_labels
from phlareweb.agent.release import Checkout
from phlareweb.common.variables import Problem, ProblemId, Variables

#: As in pyproject.toml. The profiler may run in an environment that lacks its metadata.
VERSION = "0.18.0"
DEFAULT_SAMPLE_RATE_HZ = 100
#: Above this rate the overhead outweighs the gain in resolution.
MAX_SAMPLE_RATE_HZ = 1000
#: The same as asyncio's ``slow_callback_duration``.
DEFAULT_STALL_MS = 100


class Clock(StrEnum):
    """The kind of time that samples measure."""

    CPU = "cpu"  #: threads that run on a processor
    WALL = "wall"  #: all threads, including waiting ones


class Start(StrEnum):
    """When a process begins to be profiled."""

    FIRST_USE = "first-use"  #: at its first request or task, so that masters that only fork are not profiled
    AT_ONCE = "at-once"  #: when Django is set up; for scripts and custom loops


@dataclass(frozen=True, slots=True)
class AgentConfig:
    """The profiler's settings. An empty ``url`` disables profiling."""

    url: str = ""
    application: str = ""
    token: str = field(default="", repr=False)
    tenant: str = ""
    labels: tuple[tuple[str, str], ...] = ()  #: added to every profile
    clock: Clock = Clock.CPU
    memory: bool = False
    native_memory: bool = False  #: also sample the C allocator; only with ``memory``
    sample_rate_hz: int = DEFAULT_SAMPLE_RATE_HZ
    is_rate_fixed: bool = False  #: the user has set the rate, even if to its default
    upload_seconds: int = 10
    start: Start = Start.FIRST_USE
    stall_ms: int = DEFAULT_STALL_MS  #: a callback that blocks its event loop this long is a stall
    source: bool = False  #: send the source text of hot functions
    sql: bool = False  #: send SQL statements, without their literals
    outgoing: bool = True  #: count outgoing calls by destination
    hosts: tuple[str, ...] = ()  #: domains whose hosts are named although neither code nor environment has them
    free_text: bool = True  #: send strings that the program builds at run time
    queue_time: bool = True  #: measure the time in queues, and stamp tasks for it
    packages: tuple[str, ...] = ()  #: installed packages that are the application's own code
    detected_release: str = ""  #: from the variables of other tools, if the user has configured none
    checkout: Checkout | None = None  #: gives the release if no variable does
    is_url_discovered: bool = False  #: no URL is configured, so ``url`` is used only while this user listens there
    is_injected: bool = False  #: ``phlare run`` starts the profiler, as opposed to the program's own code

    @property
    def has_budget(self) -> bool:
        """Whether a steady service may take fewer samples."""
        return not self.is_rate_fixed and self.sample_rate_hz == DEFAULT_SAMPLE_RATE_HZ and self.clock is Clock.CPU

    @property
    def description(self) -> str:
        """The version, and the options that change what is measured or what a call costs. The server compares these."""
        options = [name for name in ("memory", "native_memory", "outgoing", "queue_time", "sql") if getattr(self, name)]
        return f"{VERSION} ({', '.join(['critical_path', *options])})"


def agent_config(env: Variables, application: str, folder: str = "") -> AgentConfig:
    """Read the ``PHLARE_AGENT_*`` variables.

    ``application`` is the default service name, and ``folder`` is the root of the source code.
    """
    url = env.env_text("PHLARE_AGENT_URL", unit="URL")
    if url and not is_server_url(url):
        message = "PHLARE_AGENT_URL: the value is not a valid server URL."
        env.problems.append(Problem(ProblemId.NOT_A_URL, "PHLARE_AGENT_URL", message, "Write http://host:4040."))
        url = ""
    custom = _custom_labels(env)
    release = env.env_text("PHLARE_AGENT_RELEASE") or custom.get("release", "")
    labels = {
        "release": release,
        "version": release,  # the server splits the history of functions by this label
        "environment": env.env_text("PHLARE_AGENT_ENVIRONMENT"),
        **_source_labels(env, folder),
        **custom,
    }
    otel_service = env.variables.get("OTEL_SERVICE_NAME", "").strip()
    free_text = env.env_bool("PHLARE_AGENT_FREE_TEXT", True)
    native_memory = env.env_bool("PHLARE_AGENT_NATIVE_MEMORY", False)
    return AgentConfig(
        url=url,
        application=env.env_text("PHLARE_AGENT_APPLICATION") or otel_service or application,
        token=_token(env),
        tenant=env.env_text("PHLARE_AGENT_TENANT"),
        labels=tuple((name, value) for name, value in labels.items() if value),
        clock=Clock(env.env_choice("PHLARE_AGENT_CLOCK", Clock.CPU, list(Clock))),
        memory=env.env_bool("PHLARE_AGENT_MEMORY", False) or native_memory,
        native_memory=native_memory,
        source=env.env_bool("PHLARE_AGENT_SOURCE", False) and free_text,
        sql=env.env_bool("PHLARE_AGENT_SQL", False) and free_text,
        outgoing=env.env_bool("PHLARE_AGENT_OUTGOING", True) and free_text,
        hosts=tuple(host.lower().removeprefix("*.").strip(".") for host in env.env_list("PHLARE_AGENT_HOSTS")),
        free_text=free_text,
        queue_time=env.env_bool("PHLARE_AGENT_QUEUE_TIME", True),
        packages=_packages(env),
        sample_rate_hz=env.env_int(
            "PHLARE_AGENT_SAMPLE_RATE",
            DEFAULT_SAMPLE_RATE_HZ,
            unit="samples a second",
            minimum=1,
            maximum=MAX_SAMPLE_RATE_HZ,
        ),
        is_rate_fixed=bool(env.variables.get("PHLARE_AGENT_SAMPLE_RATE", "").strip()),
        upload_seconds=env.env_int("PHLARE_AGENT_UPLOAD_SECONDS", 10, unit="seconds", minimum=1, maximum=300),
        start=Start(env.env_choice("PHLARE_AGENT_START", Start.FIRST_USE, list(Start))),
        stall_ms=env.env_int(
            "PHLARE_AGENT_STALL_MS", DEFAULT_STALL_MS, unit="milliseconds", minimum=10, maximum=60_000
        ),
    )


def _custom_labels(env: Variables) -> dict[str, str]:
    name = "PHLARE_AGENT_LABELS"
    try:
        return parse_labels(env.env_text(name, unit="comma-separated"))
    except ValueError as error:
        env.problems.append(Problem(ProblemId.NOT_A_CHOICE, name, f"{name}: {error}", "Example: region=eu,team=shop"))
        return {}


def doubtful_labels(config: AgentConfig) -> list[Problem]:
    """Return a notice for each label whose value looks like further labels. Such a value is valid, so it is used."""
    name, hint = "PHLARE_AGENT_LABELS", "Separate labels with commas: a=b,c=d"
    return [
        Problem(ProblemId.DOUBTFUL_VALUE, name, f"{name}: the label {label} has the value {value!r}.", hint)
        for label, value in config.labels
        if re.search(r"[\s;][A-Za-z_][\w.]*=", value)
    ]


def _packages(env: Variables) -> tuple[str, ...]:
    name = "PHLARE_AGENT_PACKAGES"
    packages = env.env_list(name)
    for invalid in (package for package in packages if not package.isidentifier()):
        message = f"{name}: {invalid!r} is not the import name of a top-level package."
        env.problems.append(Problem(ProblemId.NOT_A_CHOICE, name, message, "Example: shop,shop_billing"))
    return tuple(filter(str.isidentifier, packages))


def _token(env: Variables) -> str:
    """Return the token without the quotes, white space and byte-order mark that editors and shells add."""
    name = "PHLARE_AGENT_TOKEN"
    token = env.env_secret(name).strip("\ufeff\"' \r\n")
    if token.isprintable():
        return token
    env.problems.append(
        Problem(
            ProblemId.NOT_A_TOKEN,
            name,
            f"{name}: the token contains unprintable characters.",
            "Write the token on one line.",
        )
    )
    return ""


def _source_labels(env: Variables, folder: str) -> dict[str, str]:
    """Return the labels that link source lines to their repository. The first three labels are defined by Pyroscope."""
    repository = env.env_text("PHLARE_AGENT_REPOSITORY")
    if repository.startswith("http") and "@" in repository.partition("://")[2].partition("/")[0]:
        message = "PHLARE_AGENT_REPOSITORY: the URL contains credentials, which every reader of the profiles could see."
        hint = "Write https://github.com/acme/shop."
        env.problems.append(Problem(ProblemId.NOT_A_URL, "PHLARE_AGENT_REPOSITORY", message, hint))
        repository = ""
    labels = {
        "service_repository": repository,
        "service_git_ref": env.env_text("PHLARE_AGENT_REVISION"),
        "service_root_path": env.env_text("PHLARE_AGENT_ROOT_PATH"),
    }
    return {**labels, "service_source_folder": folder} if any(labels.values()) else labels
