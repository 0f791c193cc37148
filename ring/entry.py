"""JSON encoding of an instance's ring entry, and of the roster.

Unknown fields are ignored, so that older and newer processes can run side by side.
"""

import json
from typing import Any

import msgspec

from ring.core.desc import MAIN_REDIS, Instance
from ring.core.roster import NO_ROSTER, Roster
from ring.core.states import InstanceState
from ring.core.tokens import normalised
from ring.errors import EntryDamagedError


def encode_entry(instance: Instance) -> str:
    """Return the entry without its heartbeat, which is stored separately because it changes constantly."""
    return json.dumps(
        {
            "addr": instance.addr,
            "zone": instance.zone,
            "state": instance.state.value,
            "tokens": instance.tokens,
            "registered_ms": instance.registered_ms,
            "read_only": instance.read_only,
            "read_only_updated_ms": instance.read_only_updated_ms,
            "versions": dict(instance.versions),
            "queue_redis": instance.queue_redis,
            "is_bypassed": instance.is_bypassed,
            "flag_changed_ms": instance.flag_changed_ms,
        },
        separators=(",", ":"),
    )


def decode_entry(instance_id: str, text: str, heartbeat_ms: int) -> Instance:
    """Decode an entry. Raises EntryDamagedError if it is invalid or has no state."""
    try:
        fields: dict[str, Any] = json.loads(text)
        return Instance(
            id=instance_id,
            addr=str(fields["addr"]),
            zone=str(fields.get("zone", "")),
            state=InstanceState(fields["state"]),
            tokens=normalised(int(token) for token in fields.get("tokens", ())),
            heartbeat_ms=heartbeat_ms,
            registered_ms=int(fields.get("registered_ms", 0)),
            read_only=bool(fields.get("read_only", False)),
            read_only_updated_ms=int(fields.get("read_only_updated_ms", 0)),
            versions=tuple(sorted((str(key), int(value)) for key, value in fields.get("versions", {}).items())),
            queue_redis=str(fields.get("queue_redis", MAIN_REDIS)),
            is_bypassed=bool(fields.get("is_bypassed", False)),
            flag_changed_ms=None if fields.get("flag_changed_ms") is None else int(fields["flag_changed_ms"]),
        )
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise EntryDamagedError(f"the ring entry of {instance_id} cannot be read: {error}") from error


def encode_roster(roster: Roster) -> bytes:
    return msgspec.json.encode(roster)


def decode_roster(text: bytes | str | None) -> Roster:
    """Decode a roster. A damaged roster counts as missing, so that the ingesters restore it from their copies."""
    try:
        return msgspec.json.decode(text or b"{}", type=Roster)
    except msgspec.DecodeError, UnicodeError:
        return NO_ROSTER
