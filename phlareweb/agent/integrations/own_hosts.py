"""Decides whether the host of an HTTP request belongs to the program's architecture, or may come from a user's data.

The host of a webhook or of a link preview can identify a customer. A public host is therefore sent only if the
program's configuration or code names it.
"""

from __future__ import annotations

import os
import re
from types import ModuleType

from phlareweb.agent.constants import callers, code_strings, is_application_file, module_namespace, module_strings
from phlareweb.agent.integrations.verified_hosts import is_configured
from phlareweb.agent.redaction import policy

#: What no customer on the internet can have: a name without a domain or in a private one, and a private IP address.
_PRIVATE = r"""(?x) [\w-]+ | .*\.(?:internal|local|localhost|svc|home\.arpa)\.?
    | (?:(?:10|127|0)\.\d+ | 192\.168 | 169\.254 | 172\.(?:1[6-9]|2\d|3[01]) | 100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7]))
      \.\d+\.\d+
    | \[(?:::1? | ::ffff:127\.[\d.]+ | f[cd][0-9a-f]{2}:.* | fe80:.*)\]"""
#: Enough to get from an HTTP client through an SDK to the application.
_MAX_CALLERS = 40


def is_own_host(host: str) -> bool:
    """Return whether a lower-case host may be sent. Call it inside the request, because it reads the stack."""
    domains = [domain for domain in policy.hosts if domain in ("*", host) or host.endswith(f".{domain}")]
    return bool(domains or re.fullmatch(_PRIVATE, host)) or is_configured(host) or _is_in_code(host)


def _is_in_code(host: str) -> bool:
    """Search the callers, their modules and packages, the modules that the application's import, and the settings."""
    strings: list[str] = []
    modules = {os.environ.get("DJANGO_SETTINGS_MODULE", "")}
    for code, module in callers(_MAX_CALLERS):
        strings += code_strings(code)
        modules |= {module, module.partition(".")[0]}
        if is_application_file(code.co_filename):
            members = module_namespace(module).values()
            modules |= {str(vars(member).get("__name__")) for member in members if type(member) is ModuleType}
    for literals, values in [module_strings(module) for module in modules]:
        strings += *literals, *values
    candidates = "\n".join([string for string in strings if host in string.lower()])
    return re.search(rf"(?i)(?<![\w.-]){re.escape(host)}(?![\w.-])", candidates) is not None
