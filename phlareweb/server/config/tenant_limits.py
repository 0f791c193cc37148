"""Reads the default tenant limits from ``PHLARE_LIMIT_*`` variables."""

from dataclasses import replace
from typing import Any

from ingest.profiles.formats.text import settings_argument
from ingest.profiles.limits import DEFAULT_LIMITS, Limits
from ingest.profiles.reasons import Rejection
from ingest.profiles.tenant_limits.limit_table import LIMIT_TABLE, LimitInfo, LimitKind, limit_error
from phlareweb.common.time_units import NS_PER_SECOND
from phlareweb.server.config.env import Environment, Problem, ProblemId


def variable_name(info: LimitInfo) -> str:
    """Return the name of the environment variable for a limit.

    By default the name is derived from the limit's database column. It has no ``_ns`` suffix, because the value of a
    duration includes its own unit.
    """
    return info.variable or "PHLARE_LIMIT_" + info.column.upper()


def limits_from_environment(env: Environment) -> Limits:
    """Return the limits for tenants without overrides."""
    values: dict[str, Any] = {info.name: _read(env, info) for info in LIMIT_TABLE}
    return replace(DEFAULT_LIMITS, **values)


def _read(env: Environment, info: LimitInfo) -> int | str:
    name, default = variable_name(info), info.value_in(DEFAULT_LIMITS)
    if isinstance(default, str):
        text = settings_argument(env.env_text(name, default))
        if isinstance(text, Rejection):
            wrong: str | None = text.message
        elif (wrong := limit_error(info, text)) is None:
            return text
        env.problems.append(Problem(ProblemId.OUT_OF_RANGE, name, f"{name}: {wrong}"))
        return default
    match info.kind:
        case LimitKind.DURATION:
            seconds = env.env_duration(
                name,
                default / NS_PER_SECOND,
                minimum=info.minimum / NS_PER_SECOND,
                maximum=info.maximum / NS_PER_SECOND,
            )
            return round(seconds * NS_PER_SECOND)
        case LimitKind.BYTES:
            return env.env_bytes(name, default, minimum=info.minimum, maximum=info.maximum)
        case _:
            return env.env_int(name, default, unit="count", minimum=info.minimum, maximum=info.maximum)
