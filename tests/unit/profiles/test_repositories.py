"""Finding a service's source repository: profile labels take precedence over the tenant's rules."""

import pytest

from ingest.profiles.reasons import Rejection
from ingest.profiles.repositories import parse_repositories, repository_of
from phlareweb.common.profiles.source_links import Repository

PATTERN = "https://git.acme.org/all/{revision}/{path}#{line}"
RULES = f'{{service_name="shop"}} https://github.com/acme/shop  /srv/my shop\r\n\n {{}} {PATTERN}'


@pytest.mark.parametrize(
    ("labels", "repository"),
    [
        ({"service_name": "shop"}, Repository("https://github.com/acme/shop", folder="/srv/my shop")),
        ({"service_name": "cart"}, Repository(PATTERN)),
        (
            {"service_name": "shop", "service_repository": "github.com/acme/fork", "service_git_ref": "3f2a9c1"},
            Repository("github.com/acme/fork", "3f2a9c1", folder="/srv/my shop"),
        ),
        (
            {"service_name": "cart", "service_root_path": "cart", "service_source_folder": "/app"},
            Repository(PATTERN, root_path="cart", folder="/app"),
        ),
    ],
)
def test_labels_come_before_the_first_rule_that_matches(labels: dict[str, str], repository: Repository) -> None:
    rules = parse_repositories(RULES)
    assert not isinstance(rules, Rejection)
    assert repository_of(tuple(labels.items()), rules) == repository


def test_repository_is_unknown_without_labels_and_rules() -> None:
    assert repository_of((("service_name", "shop"),), ()) is None


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("{} https://github.com/a/b\nhttps://github.com/a/b", "Repository 2: write a selector and a URL"),
        ("{} javascript:alert(1)", "Repository 1: write a selector and a URL"),
        ("{nothing} https://github.com/a/b", "Repository 1: "),
        ("{} https://git.acme.org/a/b", "Repository 1: the URL layout of https://git.acme.org/a/b is not known"),
        ("{} https://github.com/a/b\n" * 501, "501 repositories"),
    ],
)
def test_invalid_rule_is_reported(text: str, words: str) -> None:
    found = parse_repositories(text)
    assert isinstance(found, Rejection)
    assert words in found.message
