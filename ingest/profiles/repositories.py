"""Finds the source repository of a service, from its profile labels or else from the tenant's rules.

Each rule is one line with a selector, the repository URL and, optionally, the checkout folder on the profiled hosts:
``{service_name="shop"} https://github.com/acme/shop /srv/shop``. The first matching rule applies.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Final

from ingest.profiles.labels.relabel import Labels
from ingest.profiles.labels.selector import Matcher, parse_trusted_selector, select_labels
from ingest.profiles.reasons import Reason, Rejection
from phlareweb.common.profiles.source_links import Repository, page_pattern

#: The label names of Pyroscope's GitHub integration.
LABEL_REPOSITORY: Final = "service_repository"
LABEL_REVISION: Final = "service_git_ref"
LABEL_ROOT_PATH: Final = "service_root_path"
#: Absolute path of ``service_root_path`` on the profiled host. Set by phlareweb's own agent.
LABEL_FOLDER: Final = "service_source_folder"
REPOSITORY_LABELS: Final = (LABEL_REPOSITORY, LABEL_REVISION, LABEL_ROOT_PATH, LABEL_FOLDER)

MAX_RULES: Final = 500
_RULE: Final = re.compile(r"(\{.*?\})\s+(https?://\S+)(?:\s+(\S.*))?")


@dataclass(frozen=True, slots=True)
class RepositoryRule:
    """Maps the series that match a selector to a repository."""

    matchers: tuple[Matcher, ...]
    address: str
    folder: str


def repository_of(labels: Labels, rules: Sequence[RepositoryRule]) -> Repository | None:
    """Return the repository of a series; None if it is unknown."""
    values = dict(labels)
    rule = next((rule for rule in rules if select_labels(rule.matchers, labels)), None)
    address = values.get(LABEL_REPOSITORY) or (rule.address if rule is not None else "")
    if not address:
        return None
    return Repository(
        address,
        revision=values.get(LABEL_REVISION, ""),
        root_path=values.get(LABEL_ROOT_PATH, ""),
        folder=values.get(LABEL_FOLDER) or (rule.folder if rule is not None else ""),
    )


@lru_cache(maxsize=256)
def parse_repositories(text: str) -> tuple[RepositoryRule, ...] | Rejection:
    """Parse the rules in order. A rejection names the invalid rule."""
    lines = [line.strip() for line in text.split("\n") if line.strip()]
    if len(lines) > MAX_RULES:
        return Rejection(Reason.BAD_REQUEST, f"There are {len(lines)} repositories, at most {MAX_RULES} are allowed.")
    rules: list[RepositoryRule] = []
    for number, line in enumerate(lines, start=1):
        found = _parse_rule(line)
        if isinstance(found, str):
            return Rejection(Reason.BAD_REQUEST, f"Repository {number}: {found}.")
        rules.append(found)
    return tuple(rules)


def _parse_rule(line: str) -> RepositoryRule | str:
    """Return the parsed rule, or an error message."""
    written = _RULE.fullmatch(line)
    if written is None:
        return 'write a selector and a URL, such as {service_name="shop"} https://github.com/acme/shop'
    matchers = parse_trusted_selector(written[1])
    if isinstance(matchers, Rejection):
        return matchers.message.rstrip(".")
    if page_pattern(written[2]) is None:
        return (
            f"the URL layout of {written[2]} is not known; write a URL with placeholders for revision, path "
            f"and line, such as https://git.example.org/shop/{{revision}}/{{path}}#{{line}}"
        )
    return RepositoryRule(matchers, written[2], written[3] or "")
