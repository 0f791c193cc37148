"""Parses a tenant's Alertmanager configuration in Mimir's format, and generates the files that Alertmanager loads.

A configuration can make Alertmanager read any local file and send the content, as a password, to any URL. Fields that
name a file are therefore rejected. Alertmanager never gets the original text: the validated YAML nodes are serialized
again.
"""

import hashlib
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec
import yaml

from ingest.text.bounded_yaml import BoundedComposer, YamlLimitError

MAX_BYTES: Final = 1 << 20
MAX_TEMPLATES: Final = 100
CONFIG_FILE: Final = "alertmanager.yml"
_MAX_FILE_NAME_BYTES: Final = 255
#: The allowed top-level sections. Later Alertmanager versions have more sections, some of which may write files.
_SECTIONS: Final = (
    "global", "route", "receivers", "inhibit_rules", "time_intervals", "mute_time_intervals", "templates",
)  # fmt: skip
#: Suffixes of the fields whose value is read from a file or a secret store.
_FILE_SUFFIXES: Final = ("_file", "files", "_ref")
#: String mappings with user-defined keys. These keys are not checked, because a label may be called ``log_file``.
_STRING_MAPS: Final = frozenset(
    {
        "match", "match_re", "source_match", "source_match_re", "target_match", "target_match_re",
        "headers", "attributes", "endpoint_params", "claims",
    }
)  # fmt: skip
#: Fields of an integration (such as a ``webhook_configs`` entry) whose whole content is sent as data, at any nesting
#: depth.
_PAYLOADS: Final = frozenset({"payload", "details", "fields", "custom_fields", "metadata"})
_MERGE_KEY: Final = "<<"
#: The mappings that configure an HTTP client, and their fields that choose its proxy.
_HTTP_CLIENTS: Final = ("http_config", "oauth2")
_PROXY_FIELDS: Final = ("proxy_url", "proxy_from_environment", "no_proxy")
_MAIL_SERVER_FIELDS: Final = ("smarthost", "smtp_smarthost")


class InvalidConfigError(ValueError):
    """The configuration is rejected; the message says why."""


class AlertmanagerConfig(msgspec.Struct, frozen=True):
    """An Alertmanager configuration and its templates, exactly as the client sent them."""

    alertmanager_config: str
    template_files: dict[str, str] = {}

    @property
    def digest(self) -> str:
        """A hash of the content."""
        return hashlib.blake2b(msgspec.json.encode(self), digest_size=16).hexdigest()


#: The configuration that is returned for a tenant that has none. Grafana uses it as a starting point.
BLANK: Final = AlertmanagerConfig(
    "# No configuration is loaded.\nroute:\n  receiver: nobody\nreceivers:\n  - name: nobody\n"
)


class _ConfigComposer(BoundedComposer):
    """A YAML composer that leaves scalars as the user wrote them, so that 09:00, for example, is not read
    as a number.
    """

    max_depth = 40
    #: YAML tags are disallowed, because ``!!binary`` could encode a forbidden key.
    allows_tags = False


def parse_config(text: str) -> AlertmanagerConfig:
    """Return the configuration in the body of a request. Raises InvalidConfigError."""
    fields = _document(text, "The request")
    config, templates = fields.get("alertmanager_config"), fields.get("template_files")
    if not isinstance(config, yaml.ScalarNode):
        raise InvalidConfigError(
            "The request needs the field alertmanager_config, which contains the text of Alertmanager's "
            "configuration file."
        )
    files = {} if templates is None or _is_empty(templates) else _fields(templates, "template_files")
    if len(files) > MAX_TEMPLATES or not all(isinstance(node, yaml.ScalarNode) for node in files.values()):
        raise InvalidConfigError(
            f"template_files must be a mapping from file names to template text, with at most {MAX_TEMPLATES} entries."
        )
    found = AlertmanagerConfig(config.value, {name: node.value for name, node in files.items()})
    if len(msgspec.json.encode(found)) > 2 * MAX_BYTES:  # YAML aliases can expand the document
        raise InvalidConfigError(f"The configuration has more than {MAX_BYTES} bytes.")
    return found


def files_of(config: AlertmanagerConfig, proxy_url: str = "") -> Mapping[str, str]:
    """Return the files that Alertmanager loads, keyed by relative path. Raises InvalidConfigError.

    Go names a template after its file, so each template file retains its base name. Each template is placed in a
    separate folder, for two reasons. First, two templates may have the same base name. Second, the configuration can
    then list ``<folder>/*`` instead of the file name. Alertmanager would treat a listed file name as a glob pattern.

    With ``proxy_url``, every HTTP client uses that proxy, whatever the configuration says.
    """
    sections = _document(config.alertmanager_config, "The configuration")
    if unknown := sections.keys() - _SECTIONS:
        raise InvalidConfigError(
            f"The configuration has the unknown section {min(unknown)[:100]!r}. Valid sections: {', '.join(_SECTIONS)}."
        )
    templates = {
        f"templates/{number}": template for number, template in enumerate(sorted(config.template_files.items()))
    }
    sections["templates"] = yaml.SequenceNode("tag:yaml.org,2002:seq", [_plain(f"{folder}/*") for folder in templates])
    root = _mapping(sections)
    _reject_file_fields(root)
    if proxy_url:
        root = _with_proxy(root, proxy_url)
    return {
        **{f"{folder}/{_file_name(name)}": text for folder, (name, text) in templates.items()},
        CONFIG_FILE: yaml.serialize(root, Dumper=yaml.CBaseDumper, allow_unicode=True, width=MAX_BYTES),
    }


def direct_connections(config: AlertmanagerConfig) -> tuple[bool, list[str]]:
    """Return whether a configuration chooses a proxy, and its mail servers as ``host:port``.

    The proxy of :func:`files_of` would replace the first, and not see the others. Raises InvalidConfigError.
    """
    root = _mapping(_document(config.alertmanager_config, "The configuration"))
    _reject_file_fields(root)
    fields = [(name, node.value) for name, node in _scalar_fields(root, ()) if not _is_empty(node)]
    return any(name in _PROXY_FIELDS for name, _ in fields), [
        text for name, text in fields if name in _MAIL_SERVER_FIELDS
    ]


def _scalar_fields(node: yaml.Node, path: tuple[str, ...]) -> Iterator[tuple[str, yaml.Node]]:
    """Yield Alertmanager's own fields that have a scalar value, at any depth."""
    if isinstance(node, yaml.SequenceNode):
        for item in node.value:
            yield from _scalar_fields(item, path)
    elif isinstance(node, yaml.MappingNode):
        for name, value in _merged_fields(node).items():
            if isinstance(value, yaml.ScalarNode) and not _is_data(path, value):
                yield name, value
            yield from _scalar_fields(value, (*path, name))


def _with_proxy(root: yaml.MappingNode, proxy_url: str) -> yaml.MappingNode:
    """Return a copy in which each HTTP client has the proxy. An integration without a client uses the global one."""

    def copied(node: yaml.Node, path: tuple[str, ...]) -> yaml.Node:
        if isinstance(node, yaml.SequenceNode):
            return yaml.SequenceNode(node.tag, [copied(item, path) for item in node.value])
        if not isinstance(node, yaml.MappingNode) or _is_data(path, node):
            return node
        fields = {name: copied(value, (*path, name)) for name, value in _merged_fields(node).items()}
        if path[-1] in _HTTP_CLIENTS:
            fields = {name: value for name, value in fields.items() if name not in _PROXY_FIELDS}
            fields["proxy_url"] = _plain(proxy_url)
        return _mapping(fields)

    sections = _merged_fields(root)
    defaults = _merged_fields(sections.get("global"))
    defaults["http_config"] = _mapping(_merged_fields(defaults.get("http_config")))
    sections["global"] = _mapping(defaults)
    return _mapping({name: copied(node, (name,)) for name, node in sections.items()})


def _merged_fields(node: yaml.Node | None) -> dict[str, yaml.Node]:
    """Return the fields of a mapping with its merge keys resolved. Any other node has none."""
    merged: dict[str, yaml.Node] = {}
    own: dict[str, yaml.Node] = {}
    for key, value in node.value if isinstance(node, yaml.MappingNode) else ():
        if _name(key) != _MERGE_KEY:
            own[_name(key)] = value
            continue
        for source in value.value if isinstance(value, yaml.SequenceNode) else [value]:
            merged = _merged_fields(source) | merged  # the first source wins
    return merged | own


def _mapping(fields: Mapping[str, yaml.Node]) -> yaml.MappingNode:
    return yaml.MappingNode("tag:yaml.org,2002:map", [(_plain(name), node) for name, node in fields.items()])


def _file_name(name: str) -> str:
    """Return the base name of a template, or a placeholder if the base name is not a valid file name.

    The template's ``define`` actions work regardless of the file name.
    """
    base = name.rpartition("/")[2]
    is_usable = base not in ("", ".", "..") and "\0" not in base and len(base.encode()) <= _MAX_FILE_NAME_BYTES
    return base if is_usable else "unnamed.tmpl"


def _reject_file_fields(root: yaml.Node) -> None:
    """Raise InvalidConfigError if a field names a file. As a side effect, switch all YAML collections to block style.

    Block style is needed because flow style would put quotes around some plain scalars, which would turn them into
    strings.

    A node is checked again for each alias that refers to it. This is safe because the YAML composer limits the number
    of aliases.
    """
    waiting: list[tuple[yaml.Node, tuple[str, ...]]] = [(root, ())]
    while waiting:
        node, path = waiting.pop()
        if isinstance(node, yaml.ScalarNode):
            continue
        node.flow_style = False
        if len(path) > _ConfigComposer.max_depth:
            raise InvalidConfigError(
                f"Line {node.start_mark.line + 1}: values are nested too deeply once YAML aliases are expanded."
            )
        if isinstance(node, yaml.SequenceNode):
            waiting += [(item, path) for item in node.value]
            continue
        for key, value in node.value:
            name = _name(key)
            if name.endswith(_FILE_SUFFIXES) and not _is_empty(value) and not _is_data(path, value):
                raise InvalidConfigError(
                    f"Line {key.start_mark.line + 1}: {name[:100]} is not allowed, because it reads a file "
                    "on the server. Write the value itself into the configuration."
                )
            waiting.append((value, path if name == _MERGE_KEY else (*path, name)))


def _is_data(path: tuple[str, ...], value: yaml.Node) -> bool:
    """Return whether the keys of the mapping at ``path`` are user-defined data, as opposed to Alertmanager's own
    fields.

    ``value`` is the value of the key that is being checked.
    """
    match path:
        case ("receivers", integration, field, *_) if integration.endswith("_configs") and field in _PAYLOADS:
            return True
        case (*_, field) if field in _STRING_MAPS:
            return isinstance(value, yaml.ScalarNode)
    return False


def _document(text: str, what: str) -> dict[str, yaml.Node]:
    try:
        return _fields(_ConfigComposer(text).get_single_node(), what)
    except YamlLimitError as error:
        raise InvalidConfigError(f"{what} is rejected: {error}.") from error
    except yaml.YAMLError as error:
        raise InvalidConfigError(f"{what} is not valid YAML: {' '.join(str(error).split())[:300]}.") from error


def _fields(node: yaml.Node | None, what: str) -> dict[str, yaml.Node]:
    if not isinstance(node, yaml.MappingNode):
        raise InvalidConfigError(f"{what} must be a mapping.")
    found = {_name(key): value for key, value in node.value}
    if len(found) < len(node.value):
        raise InvalidConfigError(f"{what} has a duplicate key.")
    return found


def _name(key: yaml.Node) -> str:
    if not isinstance(key, yaml.ScalarNode):
        raise InvalidConfigError(f"Line {key.start_mark.line + 1}: a key must be a string.")
    return str(key.value)


def _is_empty(node: yaml.Node) -> bool:
    return not node.value or (isinstance(node, yaml.ScalarNode) and not node.style and node.value in ("null", "~"))


def _plain(text: str) -> yaml.Node:
    return yaml.ScalarNode("tag:yaml.org,2002:str", text)
