"""Decodes a received payload into records and assigns each to a WAL."""

from collections.abc import Callable, Iterable, Mapping, MutableMapping
from dataclasses import dataclass, field

from ingest.ingester.admission import Admission, TenantTimes, admit, after_append
from ingest.profiles.record.record import PackedPush, iter_records
from ingest.profiles.record.record_columns import RecordError
from ingest.storage.files.fs import Buffer
from ingest.storage.metrics.record import SampleRecord, decode_any, encode_samples

#: A decoded record of profiles or of metric samples.
Record = PackedPush | SampleRecord


@dataclass(slots=True)
class ReceivedPayload:
    """A decoded payload. The lists have one entry per record, in payload order."""

    payload: bytes
    records: list[Record | RecordError] = field(default_factory=list)
    views: list[memoryview] = field(default_factory=list)  #: bytes of each record; empty if its bounds are unknown
    admissions: list[Admission | None] = field(default_factory=list)  #: None for a damaged record

    def cut_to(self, admission: Admission) -> Buffer | None:
        """Return the bytes of the records classified as ``admission``, or None if there are no such records."""
        wanted = [own_admission is admission for own_admission in self.admissions]
        if all(wanted):
            return self.payload if wanted else None
        return b"".join(view for view, keep in zip(self.views, wanted, strict=True) if keep) or None

    def leave_out_late(self, oldest_ms_of: Callable[[str], int]) -> None:
        """Drop metric samples that are too old, and re-encode the affected records for the WAL."""
        for number, record in enumerate(self.records):
            if isinstance(record, SampleRecord):
                accepted = record.since(oldest_ms_of(record.tenant))
                if accepted is not record:
                    self.records[number] = accepted
                    self.views[number] = memoryview(encode_samples(accepted.tenant, accepted.samples))
                    self.payload = b"".join(self.views)


def receive(payload: bytes) -> ReceivedPayload:
    """Decode every record of a payload. A damaged record does not affect the others."""
    received = ReceivedPayload(payload)
    try:
        for view in iter_records(payload):
            received.views.append(view)
            try:
                received.records.append(decode_any(view))
            except RecordError as error:
                received.records.append(error)
    except RecordError as error:
        received.views.append(memoryview(b""))
        received.records.append(error)
    return received


def admit_all(
    received: Iterable[ReceivedPayload],
    known: Mapping[str, TenantTimes],
    half_range_ns: int,
    window_ns_of: Callable[[str], int],
) -> dict[str, TenantTimes]:
    """Classify the records one after another as in-order, out-of-order or too old.

    Returns the updated ``TenantTimes`` of each tenant that has in-order records. The sample groups of a record come
    from one profile, and normally have the same timestamp. If their timestamps differ, the earliest is used, so that no
    part of an in-order record is older than the end of a sealed head.
    """
    changed: dict[str, TenantTimes] = {}
    windows: dict[str, int] = {}
    for payload in received:
        payload.admissions = []
        for record in payload.records:
            if isinstance(record, RecordError):
                payload.admissions.append(None)
                continue
            if isinstance(record, SampleRecord):
                payload.admissions.append(Admission.SAMPLES if len(record.samples) else Admission.TOO_OLD)
                continue
            tenant = record.tenant
            if tenant not in windows:
                windows[tenant] = window_ns_of(tenant)
            seen = changed.get(tenant) or known.get(tenant)
            payload.admissions.append(_admit(record, seen, half_range_ns, windows[tenant], changed))
    return changed


def _admit(
    record: PackedPush,
    seen: TenantTimes | None,
    half_range_ns: int,
    window_ns: int,
    changed: MutableMapping[str, TenantTimes],
) -> Admission:
    if not record.times_ns:
        return Admission.IN_ORDER  # an empty record cannot be out of order
    admission = admit(min(record.times_ns), seen, half_range_ns, window_ns)
    if admission is Admission.IN_ORDER:
        changed[record.tenant] = after_append(seen, max(record.times_ns))
    return admission


def tenant_bytes(received: Iterable[ReceivedPayload], admission: Admission) -> dict[str, int]:
    """Return, for each tenant, the total size in bytes of its records that are classified as ``admission``."""
    sizes: dict[str, int] = {}
    for payload in received:
        for record, view, found in zip(payload.records, payload.views, payload.admissions, strict=True):
            if found is admission and not isinstance(record, RecordError):
                sizes[record.tenant] = sizes.get(record.tenant, 0) + len(view)
    return sizes


def earliest_samples(received: Iterable[ReceivedPayload]) -> dict[str, int]:
    """Return the timestamp of each tenant's earliest metric sample, in Unix milliseconds."""
    earliest: dict[str, int] = {}
    for record in (record for payload in received for record in payload.records):
        if isinstance(record, SampleRecord) and len(record.samples):
            time_ms = int(record.samples.times_ms.min())
            earliest[record.tenant] = min(earliest.get(record.tenant, time_ms), time_ms)
    return earliest


def tenants_of(received: Iterable[ReceivedPayload]) -> set[str]:
    """Return the tenants that have records in these payloads."""
    return {record.tenant for payload in received for record in payload.records if not isinstance(record, RecordError)}
