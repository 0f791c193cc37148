"""A tenant's configuration of Alertmanager as Mimir's clients send it, and the files that Alertmanager gets of it.

Alertmanager reads any file that its configuration names and sends the content to an address of the author's choice, as
a password. So no field may name a file, and Alertmanager is given what was checked, written anew, never the text.
"""

from __future__ import annotations

import hashlib
from collections.abc import Mapping
from typing import Final

import msgspec
import yaml

MAX_BYTES: Final = 1 << 20
MAX_TEMPLATES: Final = 100
CONFIG_FILE: Final = "alertmanager.yml"
_MAX_DEPTH: Final = 40
#: Later versions have more, which may write files.
_SECTIONS: Final = (
    "global", "route", "receivers", "inhibit_rules", "time_intervals", "mute_time_intervals", "templates",
)  # fmt: skip
#: Ends of the names of fields whose value is read from a file, or from a store of secrets.
_OF_THE_SERVER: Final = ("_file", "files", "_ref")
#: Objects of texts whose names the author chooses: a label may be called ``log_file``.
_FREE_NAMES: Final = frozenset(
    {
        "match", "match_re", "source_match", "source_match_re", "target_match", "target_match_re",
        "details", "headers", "attributes", "custom_fields", "endpoint_params",
    }
)  # fmt: skip
_OPENING: Final = (yaml.MappingStartEvent, yaml.SequenceStartEvent)
_CLOSING: Final = (yaml.MappingEndEvent, yaml.SequenceEndEvent)


class BadConfig(ValueError):
    """The configuration is not taken; says why."""


class Config(msgspec.Struct, frozen=True):
    """The texts of a configuration as they were sent."""

    alertmanager_config: str
    template_files: dict[str, str] = {}

    @property
    def digest(self) -> str:
        """Tells configurations apart."""
        return hashlib.blake2b(msgspec.json.encode(self), digest_size=16).hexdigest()


#: What a tenant is shown that has loaded none; Grafana begins with it.
BLANK: Final = Config("# No configuration is loaded.\nroute:\n  receiver: nobody\nreceivers:\n  - name: nobody\n")


def parse_config(text: str) -> Config:
    """Return the configuration in the body of a request. Raises BadConfig."""
    fields = _fields(_composed(text, "The request"), "The request")
    config, templates = fields.get("alertmanager_config"), fields.get("template_files")
    if not isinstance(config, yaml.ScalarNode):
        raise BadConfig("The request needs alertmanager_config: the text of Alertmanager's configuration file.")
    files = {} if templates is None or _is_empty(templates) else _fields(templates, "template_files")
    if len(files) > MAX_TEMPLATES or not all(isinstance(one, yaml.ScalarNode) for one in files.values()):
        raise BadConfig(f"template_files has to have at most {MAX_TEMPLATES} names, each with a text.")
    found = Config(config.value, {name: one.value for name, one in files.items()})
    try:
        size = len(msgspec.json.encode(found))
    except UnicodeEncodeError as error:
        raise BadConfig("The configuration has characters that cannot be stored.") from error
    if size > 2 * MAX_BYTES:  # by aliases
        raise BadConfig(f"The configuration has more than {MAX_BYTES} bytes.")
    return found


def files_of(config: Config) -> Mapping[str, str]:
    """Return the files for Alertmanager by their names, none of which the tenant chose. Raises BadConfig."""
    sections = _fields(_composed(config.alertmanager_config, "The configuration"), "The configuration")
    if unknown := sections.keys() - _SECTIONS:
        raise BadConfig(f"The configuration has {min(unknown)[:100]!r}; there are {', '.join(_SECTIONS)}.")
    templates = {f"{number}.tmpl": text for number, (_, text) in enumerate(sorted(config.template_files.items()))}
    sections["templates"] = yaml.SequenceNode("tag:yaml.org,2002:seq", list(map(_plain, templates)))
    root = yaml.MappingNode("tag:yaml.org,2002:map", [(_plain(name), node) for name, node in sections.items()])
    _check(root)
    return {**templates, CONFIG_FILE: yaml.serialize(root, Dumper=yaml.BaseDumper, allow_unicode=True, width=MAX_BYTES)}


def _check(root: yaml.Node) -> None:
    """Refuse fields that name files, wherever aliases put them."""
    waiting, seen = [(root, False)], set()
    while waiting:
        node, has_free_names = waiting.pop()
        if isinstance(node, yaml.ScalarNode) or (id(node), has_free_names) in seen:
            continue
        seen.add((id(node), has_free_names))
        node.flow_style = False  # within braces some plain values would have to be quoted, which makes texts of them
        if isinstance(node, yaml.SequenceNode):
            waiting += [(one, False) for one in node.value]
            continue
        for key, value in node.value:
            name = _name(key)
            is_text_of_author = has_free_names and isinstance(value, yaml.ScalarNode)
            if name.endswith(_OF_THE_SERVER) and not is_text_of_author and not _is_empty(value):
                raise BadConfig(
                    f"Line {key.start_mark.line + 1}: {name[:100]} is not allowed, because it reads a file of the "
                    "server. Write the value itself into the configuration."
                )
            waiting.append((value, name in _FREE_NAMES))


def _composed(text: str, what: str) -> yaml.Node | None:
    """Return a text as nodes whose values are as they were typed: 09:00 is no number to Alertmanager."""
    depth = 0
    try:
        for event in yaml.parse(text, yaml.BaseLoader):
            depth += isinstance(event, _OPENING) - isinstance(event, _CLOSING)
            if depth > _MAX_DEPTH:
                raise BadConfig(f"{what} is nested too deeply.")
            if getattr(event, "tag", None):  # !!binary could spell a name that is not allowed
                raise BadConfig(f"{what} has a tag of YAML in line {event.start_mark.line + 1}; write plain values.")
        return yaml.compose(text, yaml.BaseLoader)
    except yaml.YAMLError as error:
        raise BadConfig(f"{what} is no YAML: {' '.join(str(error).split())[:300]}.") from error


def _fields(node: yaml.Node | None, what: str) -> dict[str, yaml.Node]:
    if not isinstance(node, yaml.MappingNode):
        raise BadConfig(f"{what} has to be an object of names and values.")
    found = {_name(key): value for key, value in node.value}
    if len(found) < len(node.value):
        raise BadConfig(f"{what} has a name twice.")
    return found


def _name(key: yaml.Node) -> str:
    if not isinstance(key, yaml.ScalarNode):
        raise BadConfig(f"Line {key.start_mark.line + 1}: a name has to be a text.")
    return str(key.value)


def _is_empty(node: yaml.Node) -> bool:
    return not node.value or (isinstance(node, yaml.ScalarNode) and not node.style and node.value in ("null", "~"))


def _plain(text: str) -> yaml.Node:
    return yaml.ScalarNode("tag:yaml.org,2002:str", text)
