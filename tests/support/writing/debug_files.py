"""An in-memory store of debug files."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field

from ingest.debuginfo.types import DebugFile
from phlareweb.common.profiles.debug_state import DebugState


@dataclass
class MemoryDebugFiles:
    """The port :class:`ingest.debuginfo.types.DebugFiles`."""

    files: dict[tuple[str, str], DebugFile] = field(default_factory=dict)

    def get(self, tenant: str, build_id: str) -> DebugFile | None:
        return self.files.get((tenant, build_id))

    def all(self, tenant: str) -> Sequence[DebugFile]:
        return [file for (owner, _), file in self.files.items() if owner == tenant]

    def put(self, tenant: str, file: DebugFile) -> None:
        self.files[tenant, file.build_id] = file

    def remove(self, tenant: str, build_id: str) -> None:
        self.files.pop((tenant, build_id), None)

    def want(self, tenant: str, names: Mapping[str, str], now_ms: int) -> None:
        for build_id, name in names.items():
            wanted = DebugFile(build_id, name, DebugState.WANTED, changed_at_ms=now_ms)
            self.files.setdefault((tenant, build_id), wanted)

    def claim(self, now_ms: int, most: int) -> Sequence[tuple[str, str]]:
        raise NotImplementedError

    def symbol_owners(self, tenants: Collection[str], build_ids: Collection[str]) -> Mapping[str, tuple[str, int]]:
        return {
            build_id: (tenant, file.changed_at_ms)
            for (tenant, build_id), file in self.files.items()
            if tenant in tenants and build_id in build_ids and file.has_names
        }

    def has_names(self, tenants: Collection[str]) -> bool:
        return any(file.has_names for (tenant, _), file in self.files.items() if tenant in tenants)
