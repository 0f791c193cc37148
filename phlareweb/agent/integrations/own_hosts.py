"""Decides whether a host belongs to the program's architecture, or may come from a user's data.

The host of a webhook, or of a database that a connector reads, can identify a customer. A public host is therefore sent
only if the program's configuration or code names it.
"""

from __future__ import annotations

import os
import re
import sys
from functools import lru_cache
from types import ModuleType

from phlareweb.agent.constants import callers, code_strings, is_application_file, module_namespace, module_strings
from phlareweb.agent.errors import suppress_own
from phlareweb.agent.integrations.verified_hosts import is_configured
from phlareweb.agent.redaction import policy

#: What no customer on the internet can have: a name without a domain or in a private one, and a private IP address.
_PRIVATE = r"""(?x) [\w-]+ | .*\.(?:internal|local|localhost|svc|home\.arpa)\.?
    | (?:(?:10|127|0)\.\d+ | 192\.168 | 169\.254 | 172\.(?:1[6-9]|2\d|3[01]) | 100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))
      \.\d+\.\d+
    | \[(?:::1? | ::ffff:127\.[\d.]+ | f[cd][0-9a-f]{2}:.* | fe80:.*)\]"""
#: Enough to get from an HTTP client through an SDK to the application.
_MAX_CALLERS = 40
_DOTTED_NAME = r"[\w-]+(?:\.[\w-]+)+"

_open = open  # bound early, because the program may mock it


def is_own_host(host: str) -> bool:
    """Return whether a lower-case host may be sent. Call it inside the request, because it reads the stack."""
    domains = [domain for domain in policy.hosts if domain in ("*", host) or host.endswith(f".{domain}")]
    return bool(domains or re.fullmatch(_PRIVATE, host)) or _is_in_environment(host) or _is_in_code(host)


def _is_in_environment(host: str) -> bool:
    """Also finds the host in a connection string of libpq, such as ``host=db.example port=5432``."""
    keyword = rf"(?i)(?:^|\s)host=(?:\S*,)?{re.escape(host)}(?![\w.-])"
    return is_configured(host) or re.search(keyword, "\n".join(os.environ.copy().values())) is not None


def _is_in_code(host: str) -> bool:
    """Search the callers, their modules and packages, the modules that the application's import, and the settings.

    A variable's value may have been computed from data, so it counts only if a source file spells it out.
    """
    literals: list[str] = []
    modules = _settings_modules()
    for code, module in callers(_MAX_CALLERS):
        literals += code_strings(code)
        modules |= {module, module.partition(".")[0]}
        if is_application_file(code.co_filename):
            members = module_namespace(module).values()
            modules |= {str(vars(member).get("__name__")) for member in members if type(member) is ModuleType}
    strings = {module: module_strings(module) for module in modules}
    if _mentions(host, [*literals, *[literal for found in strings.values() for literal in found.literals]]):
        return True
    with_value = [module for module, found in strings.items() if _mentions(host, list(found.values))]
    files = [file for file in map(_file_of, modules) if file and is_application_file(file)] + list(
        map(_file_of, with_value)
    )
    if with_value:  # it may have been imported from the module that spells it out
        files += [_file_of(module) for module in list(sys.modules) if _has_variable_with(host, module)]
    return bool([file for file in files if host in _dotted_names(file)])


def _settings_modules() -> set[str]:
    """Return Django's settings, with the other modules of their package if that is ``settings``."""
    name = os.environ.get("DJANGO_SETTINGS_MODULE", "")
    package = name if name.endswith("settings") else name.rpartition(".")[0]
    siblings = [module for module in list(sys.modules) if module.startswith(f"{package}.")]
    return {name, *(siblings if package.endswith("settings") else [])}


def _has_variable_with(host: str, module: str) -> bool:
    if not (file := _file_of(module)) or not is_application_file(file):
        return False
    return _mentions(host, [value for value in module_namespace(module).values() if type(value) is str])


def _mentions(host: str, strings: list[str]) -> bool:
    candidates = "\n".join([string for string in strings if host in string.lower()])
    return re.search(rf"(?i)(?<![\w.-]){re.escape(host)}(?![\w.-])", candidates) is not None


def _file_of(module: str) -> str:
    """Reads no attribute, which would load a lazy module."""
    if not issubclass(type(loaded := sys.modules.get(module)), ModuleType):
        return ""
    file = vars(ModuleType)["__dict__"].__get__(loaded).get("__file__")
    return file if type(file) is str and file.endswith(".py") else ""


@lru_cache(maxsize=256)
def _dotted_names(file: str) -> frozenset[str]:
    """Return the dotted names in a source file that could be public hostnames, in lower case."""
    with suppress_own(OSError), _open(file, "rb") as opened:
        return frozenset(re.findall(_DOTTED_NAME, opened.read().decode(errors="replace").lower()))
    return frozenset()
