"""The release is found in other tools' variables and in git's files."""

from __future__ import annotations

import random
import subprocess
import time
from pathlib import Path

import pytest

from phlareweb.agent.delivery.edits import CheckoutReleases, edit_digest
from phlareweb.agent.release import Checkout, read_checkout, release_of_other_tools


def git(folder: Path, words: str) -> str:
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.com"]
    return subprocess.check_output(["git", *identity, *words.split()], cwd=folder, text=True)


def test_variables_are_read_in_order() -> None:
    variables = {"OTEL_RESOURCE_ATTRIBUTES": "a=b, service.version = 1%2C0", "SENTRY_RELEASE": "2", "DD_VERSION": "3"}
    found = [release_of_other_tools(dict(list(variables.items())[first:])) for first in range(4)]

    assert found == ["1,0", "2", "3", ""]


@pytest.mark.external
@pytest.mark.parametrize("command", ["status", "pack-refs --all", "checkout --detach", "worktree add shop HEAD~"])
def test_the_commit_is_the_one_that_git_reports(tmp_path: Path, command: str) -> None:
    (tmp_path / "shop").mkdir()
    git(tmp_path, "init")
    assert read_checkout(str(tmp_path)) is None
    for words in ("commit --allow-empty -m one", "branch a", "commit --allow-empty -m two", command):
        git(tmp_path, words)

    checkout = read_checkout(str(tmp_path / "shop"))
    assert checkout is not None
    assert [checkout.folder, checkout.commit] == git(
        tmp_path, "-C shop rev-parse --show-toplevel --short=12 HEAD"
    ).split()


@pytest.mark.external
def test_two_trees_have_the_same_digest_exactly_if_they_have_the_same_code(tmp_path: Path) -> None:
    choices, tracked = random.Random(0), ["job.py", "shop/my cart.py"]
    code, others = [*tracked, "shop/new.py"], ["data.csv", "ignored.py", "env/site-packages/library.py"]
    for name in (*code, *others):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
    for name in (*tracked, "data.csv"):
        (tmp_path / name).write_text("0")
    (tmp_path / ".gitignore").write_text("ignored.py")
    for words in ("init", "add .", "commit -m one"):
        git(tmp_path, words)

    pairs = {(("0", "0", None), edit_digest(str(tmp_path)))}
    for _ in range(60):
        path, content = tmp_path / choices.choice(code + others), choices.choice(["0", "1", None])
        path.unlink(missing_ok=True) if content is None else path.write_text(content)
        is_staged = choices.random() < 0.5
        git(tmp_path, "add --all" if is_staged else "reset")
        contents = tuple((tmp_path / name).read_text() if (tmp_path / name).exists() else None for name in code)
        pairs.add((contents, edit_digest(str(tmp_path))))

    assert (("0", "0", None), "") in pairs
    assert len(pairs) == len(dict(pairs)) == len({digest for _, digest in pairs}) > 8


@pytest.mark.external
def test_templates_and_the_code_of_submodules_are_edits_but_reports_are_not(tmp_path: Path) -> None:
    core, shop = tmp_path / "core", tmp_path / "shop"
    files = {"core/prices.py": "", "core/rates.csv": "", "shop/page.html": "{{ total }}", "shop/report.html": "<p>1"}
    for name, text in {**files, "shop/templates/mail.txt": "Hello"}.items():
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(text)
    for words in ("init", "add .", "commit -m one"):
        git(core, words)
    for words in ("init", f"-c protocol.file.allow=always submodule add {core} core", "add .", "commit -m one"):
        git(shop, words)

    def digest_after_editing(name: str) -> str:
        with (shop / name).open("a") as file:
            file.write("edit")
        return edit_digest(str(shop))

    assert [digest_after_editing(name) for name in ("report.html", "new.html", "core/rates.csv")] == [""] * 3
    code = ("page.html", "templates/mail.txt", "templates/new.html", "core/new.py", "core/prices.py", "core/prices.py")
    digests = [digest_after_editing(name) for name in code]
    assert len({"", *digests}) == len(code) + 1

    git(shop, "stash --include-untracked")
    git(shop / "core", "add .")
    git(shop / "core", "commit -m two")
    assert (unstaged := edit_digest(str(shop))) not in ("", *digests)
    git(shop, "add core")
    assert edit_digest(str(shop)) == unstaged


def test_a_process_keeps_its_release_while_the_tree_is_edited() -> None:
    digests = iter(["", "abc123"])
    releases = CheckoutReleases(lambda _folder: next(digests))
    first, second = (Checkout("/shop", "c0ffee", time.monotonic_ns() + offset_ns) for offset_ns in (0, 1))

    names = [releases.release_of(checkout, is_fork=False) for checkout in (first, second, first)]

    assert names == ["c0ffee", "c0ffee-dirty-abc123", "c0ffee"]
