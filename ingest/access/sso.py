"""Single sign-on through an authenticating proxy. Checks that the peer is trusted, and maps groups to rights."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Network, IPv6Address, IPv6Network, ip_address
from typing import Final

from ingest.access.types import SCOPES_OF_ROLE, Role

#: The length of Django's username column.
MAX_USERNAME_CHARS: Final = 150


@dataclass(frozen=True, slots=True)
class UserRights:
    """A user's role in each tenant, and the account's staff and superuser flags."""

    roles: Mapping[str, Role] = field(default_factory=dict)
    is_staff: bool = False
    is_superuser: bool = False


@dataclass(frozen=True, slots=True)
class SsoConfig:
    """Single sign-on settings. SSO is off if there are no trusted proxies. Header names are in WSGI form
    (``HTTP_…``).
    """

    trusted_proxies: tuple[IPv4Network | IPv6Network, ...]
    user_key: str
    groups_key: str
    grants: tuple[tuple[str, UserRights], ...]  #: by group; a group may occur several times

    def trusts(self, peer: str) -> bool:
        """Return whether a TCP peer address belongs to a trusted proxy."""
        try:
            address = ip_address(peer)
        except ValueError:
            return False
        if isinstance(address, IPv6Address):  # a dual-stack socket reports IPv4 peers as ::ffff:a.b.c.d
            address = address.ipv4_mapped or address
        return any(address in network for network in self.trusted_proxies)

    def rights_of(self, groups: Collection[str]) -> UserRights:
        """Return the combined rights of `groups`, with the highest role in each tenant."""
        granted = [rights for group, rights in self.grants if group in groups]
        roles = (role for rights in granted for role in rights.roles.items())
        return UserRights(
            dict(sorted(roles, key=lambda role: len(SCOPES_OF_ROLE[role[1]]))),
            is_staff=any(rights.is_staff for rights in granted),
            is_superuser=any(rights.is_superuser for rights in granted),
        )


def parse_username(header: str) -> str | None:
    """Return the user name in a WSGI header value, or None if the name is invalid.

    A name with a comma is invalid, because commas join the values of repeated headers. The proxy may have appended its
    value to a header that the client sent.
    """
    name = _decode_header(header)
    return name if 0 < len(name) <= MAX_USERNAME_CHARS and name.isprintable() and "," not in name else None


def parse_groups(header: str) -> frozenset[str]:
    """Return the groups in a comma-separated WSGI header value."""
    return frozenset(group.strip() for group in _decode_header(header).split(","))


def _decode_header(header: str) -> str:
    """Decode a WSGI (Latin-1) header value as UTF-8. Return "" if it is not valid UTF-8."""
    try:
        return header.encode("latin-1").decode().strip()
    except UnicodeError:
        return ""
