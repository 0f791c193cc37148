"""Writes events as the profiler's C extension does."""

from phlareweb.agent.decoding import events


def event(kind: int, payload: bytes = b"", **fields: int) -> bytes:
    fields |= {"kind": kind, "size": len(payload)}
    header = events.HEADER.pack(*[fields.get(name, 0) for name in events.SamplerEvent._fields[:12]])
    return header + payload + bytes(-len(payload) % 8)


def stack(*functions: int) -> bytes:
    return b"".join((function << 32).to_bytes(8, "little") for function in functions)


def function(number: int, name: str, file: str = "app.py") -> bytes:
    texts = event(events.TEXT, name.encode("utf-32-le"), value=4) + event(events.TEXT, file.encode(), value=1)
    return texts + event(events.TEXT) + event(events.FUNCTION, value=number, weight=1)
