"""The settings that distribute the ingesters' push queues over several Redis servers."""

import re
from collections.abc import Mapping

from phlareweb.server.config import service_urls
from phlareweb.server.config.env import Environment, Problem, ProblemId
from ring.core.desc import MAIN_REDIS

_URLS, _OWN = "PHLARE_QUEUE_REDIS_URLS", "PHLARE_QUEUE_REDIS"
_ENTRY = re.compile(r"([A-Za-z0-9][A-Za-z0-9_.-]{0,63})=(.+)")
_HINT = "Write zone-a=redis://host-a:6379/0,zone-b=redis://host-b:6379/0. Write a comma in a password as %2C."


def queue_redis(env: Environment, main_url: str, zone: str) -> tuple[Mapping[str, str], str]:
    """Return the additional Redis servers as ``{name: URL}``, and the name of the server with this process's queue.

    If several names have the same URL, only the alphabetically first name is used, so that the ring shows which
    ingesters share a server.
    """
    listed = _valid_entries(env)
    names = {main_url: MAIN_REDIS}
    for name, url in sorted(listed.items()):
        names.setdefault(url, name)
    wanted = env.env_text(_OWN)
    if wanted not in ("", MAIN_REDIS, *listed):
        hint = f"Write one of {', '.join([MAIN_REDIS, *listed])}."
        env.problems.append(Problem(ProblemId.CONFLICT, _OWN, f"{_OWN} is not a name in {_URLS}.", hint))
    own = names[listed.get(wanted or zone, main_url)]
    return {name: url for url, name in names.items() if name != MAIN_REDIS}, own


def _valid_entries(env: Environment) -> dict[str, str]:
    """Return the valid entries of the list of Redis servers.

    An invalid entry is reported by its position instead of its text, because the text may contain a password.
    """
    listed: dict[str, str] = {}
    for position, text in enumerate(env.env_secret(_URLS).replace(",", " ").split(), start=1):
        entry = _ENTRY.fullmatch(text)
        if entry is None:
            problem: Problem | None = Problem(
                ProblemId.NOT_A_URL, _URLS, f"{_URLS}: entry {position} is not NAME=URL.", _HINT
            )
        elif entry[1] in (MAIN_REDIS, *listed):
            hint = f"Each name must be unique, and {MAIN_REDIS} is reserved for the Redis of PHLARE_REDIS_URL."
            problem = Problem(
                ProblemId.CONFLICT, _URLS, f"{_URLS}: the name of entry {position} is already in use.", hint
            )
        elif (problem := service_urls.redis(entry[2], _URLS)) is None:
            listed[entry[1]] = entry[2]
        if problem is not None:
            env.problems.append(problem)
    return listed
