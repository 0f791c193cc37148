"""A list of IP networks to which connections are forbidden."""

from collections.abc import Collection
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import Final

#: Stands for every address that is not globally routable: loopback, link-local, private and carrier-grade NAT ranges.
PRIVATE: Final = "private"
#: Stands for no address, which overrides a default.
NONE: Final = "none"
#: The last 32 bits of an address in these networks are the IPv4 address that is reached: IPv4-mapped and NAT64.
_EMBEDDING_IPV4: Final = (IPv6Network("::ffff:0:0/96"), IPv6Network("64:ff9b::/96"))


@dataclass(frozen=True, slots=True)
class NetworkBlocklist:
    """Forbidden networks. The default forbids nothing."""

    networks: tuple[IPv4Network | IPv6Network, ...] = ()
    blocks_private: bool = False

    def __bool__(self) -> bool:
        return bool(self.networks) or self.blocks_private

    def blocks(self, address: str) -> bool:
        """Return whether a connection to the IP address ``address`` would reach a forbidden network."""
        destination = _destination(ip_address(address))
        is_listed = any(form in network for form in (ip_address(address), destination) for network in self.networks)
        return is_listed or (self.blocks_private and not destination.is_global)


def parse_blocklist(entries: Collection[str]) -> NetworkBlocklist:
    """Parse addresses, networks in CIDR notation and the words ``private`` and ``none``. Raises ValueError."""
    networks = tuple(ip_network(entry) for entry in entries if entry not in (PRIVATE, NONE))
    return NetworkBlocklist(networks, PRIVATE in entries)


def _destination(address: IPv4Address | IPv6Address) -> IPv4Address | IPv6Address:
    """Return the address that a connection to ``address`` arrives at."""
    if any(address in network for network in _EMBEDDING_IPV4):
        address = IPv4Address(address.packed[-4:])
    if address.is_unspecified:
        return ip_address("127.0.0.1" if address.version == 4 else "::1")
    return address
