"""``phlareweb rules load``."""

import io
from pathlib import Path

import pytest
from django.core.management import CommandError, call_command

from ingest.application.rule_groups import groups_of

pytestmark = pytest.mark.django_db

TWO_GROUPS = "groups: [{name: a, rules: [{alert: A, expr: up}]}, {name: b, rules: [{alert: B, expr: up}]}]"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "shop.yaml"


def load(file: Path, text: str, *options: str) -> str:
    file.write_text(text)
    output = io.StringIO()
    call_command("rules", "load", str(file), *options, stdout=output, stderr=output)
    return output.getvalue()


def stored_rules() -> list[str]:
    return [rule.name for one in groups_of(("anonymous",), "shop") for rule in one.group.rules]


@pytest.mark.parametrize("text", ["", "# nothing\n", "groups:\n", "groups: []", "groups:\n- name: a\n  rules:\n"])
def test_a_file_without_rules_deletes_the_namespace_only_when_confirmed(file: Path, text: str) -> None:
    assert load(file, text).startswith("0 rules"), "there is nothing to lose yet"
    load(file, TWO_GROUPS)
    with pytest.raises(CommandError, match=r"deletes 2 rules of the namespace shop.*--yes"):
        load(file, text)
    assert stored_rules() == ["A", "B"]
    load(file, text, "--yes")
    assert stored_rules() == []


def test_groups_that_a_file_replaces_are_named(file: Path) -> None:
    load(file, TWO_GROUPS)
    assert "Deleted the group 'b'" in load(file, TWO_GROUPS.replace("name: b", "name: c"))
