"""Reads the single sign-on settings from the environment."""

import re
from collections.abc import Iterator
from ipaddress import IPv4Network, IPv6Network, ip_network

from ingest.access.sso import SsoConfig, UserRights
from ingest.access.types import Role
from ingest.profiles.tenant import DEFAULT_TENANT, validate_tenant
from phlareweb.server.config.env import Environment, Problem, ProblemId

_PROXIES, _ROLES = "PHLARE_SSO_TRUSTED_PROXIES", "PHLARE_SSO_GROUP_ROLES"
_HEADER_NAME = re.compile(r"[A-Za-z0-9-]+")
_FLAGS = {"staff": UserRights(is_staff=True), "superuser": UserRights(is_staff=True, is_superuser=True)}


def sso_config(env: Environment, access_enabled: bool, multitenancy_enabled: bool) -> SsoConfig:
    """Return the settings. Invalid values are left out and added to ``env.problems``."""
    config = SsoConfig(
        trusted_proxies=tuple(_networks(env)),
        user_key=_wsgi_key(env, "PHLARE_SSO_USER_HEADER", "X-Forwarded-User"),
        groups_key=_wsgi_key(env, "PHLARE_SSO_GROUPS_HEADER", "X-Forwarded-Groups"),
        grants=tuple(_grants(env, multitenancy_enabled)),
    )
    if config.trusted_proxies and not access_enabled:
        message = f"{_PROXIES} is set, but access control is off: every client could read and write all data."
        env.problems.append(Problem(ProblemId.CONFLICT, _PROXIES, message, "Set PHLARE_ACCESS_ENABLED=1."))
    return config


def _networks(env: Environment) -> Iterator[IPv4Network | IPv6Network]:
    for text in env.env_list(_PROXIES):
        try:
            network = ip_network(text)
        except ValueError as error:
            _reject(env, _PROXIES, f"{error}.", "Write IP addresses or networks, such as 10.0.0.5,10.1.0.0/28.")
            continue
        if network.prefixlen:
            yield network
        else:
            _reject(env, _PROXIES, f"{text} would let every client sign in as any user.", "List only the proxies.")


def _wsgi_key(env: Environment, variable: str, default: str) -> str:
    name = env.env_text(variable, default)
    if not _HEADER_NAME.fullmatch(name):
        _reject(env, variable, f"{name!r} is not a header name.", f"Write it like {default}.")
    return f"HTTP_{name.upper().replace('-', '_')}"


def _grants(env: Environment, multitenancy_enabled: bool) -> Iterator[tuple[str, UserRights]]:
    for text in env.env_list(_ROLES):
        group, _, target = (part.strip() for part in text.rpartition("="))
        tenant, _, role = target.partition(":")
        if group and target in _FLAGS:
            yield group, _FLAGS[target]
        elif not group or role not in set(Role) or validate_tenant(tenant) != tenant:
            hint = f"Write GROUP=TENANT:ROLE, GROUP=staff or GROUP=superuser. ROLE is one of {', '.join(Role)}."
            _reject(env, _ROLES, f"{text!r} is not a valid entry.", hint)
        elif tenant != DEFAULT_TENANT and not multitenancy_enabled:
            hint = f"Use the tenant {DEFAULT_TENANT}, or set PHLARE_MULTITENANCY_ENABLED=1."
            _reject(env, _ROLES, f"{text!r} names a tenant, but multi-tenancy is off.", hint)
        else:
            yield group, UserRights({tenant: Role(role)})


def _reject(env: Environment, variable: str, message: str, hint: str) -> None:
    env.problems.append(Problem(ProblemId.NOT_A_CHOICE, variable, f"{variable}: {message}", hint))
