"""A rule on keys: each value is an IP address in the setting `network`, and no two keys have the same address."""

import os
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network
from typing import ClassVar

from componentize_py_types import Err
from wit_world.exports.checks import Change, Traits, Version
from wit_world.imports import state
from wit_world.imports.types import Failure

OUTSIDE = 30
TAKEN = 31


class Checks:
    # componentize-py creates a new object for each call, so the class keeps the setting.
    network: ClassVar[IPv4Network | IPv6Network]

    def start(self) -> Traits:
        # At the top level, os.environ would be the environment of the build.
        try:
            Checks.network = ip_network(os.environ.get("network", ""))
        except ValueError as error:
            raise Err(f"the setting `network` must be like 10.0.0.0/24: {error}") from None
        # The private pairs do not depend on the network.
        return Traits.KEEPS_PAIRS

    def check(self, change: Change) -> None:
        if old := address_of(change.before):
            state.delete(holders(old) + change.key)
        if change.after is None:
            return
        key, new = change.key[:200].decode(errors="replace"), address_of(change.after)
        is_taken = new is not None and claim(new, change.key)
        if new is None or new not in self.network:
            raise Err(Failure(OUTSIDE, f"{key} must be an address in {self.network}"))
        if is_taken:
            raise Err(Failure(TAKEN, f"{key} cannot have {new}, because another key has that address"))


def address_of(version: Version | None) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(version.value.decode()) if version else None
    except ValueError:
        return None


def holders(address: IPv4Address | IPv6Address) -> bytes:
    """The prefix of the private pairs that list the keys with this address."""
    return b"p" + address.packed.hex().encode() + b"/"


def claim(address: IPv4Address | IPv6Address, key: bytes) -> bool:
    """Records that the key has the address, and returns whether another key has the address too.

    A refused key is recorded as well, because the key stays if it is older than the rule, or if the rule only warns.
    """
    prefix = holders(address)
    # "0" is the byte after "/".
    others = state.scan(state.Span(prefix, prefix[:-1] + b"0"), backwards=False, max_pairs=1, max_bytes=1)
    state.set(prefix + key, b"")
    return bool(others.pairs)
