"""The names of all Redis keys and queues, except those of the ring (:mod:`ring.redis_store`).

Clusters can share a Redis if their rings have different names. Unless the ring has the default name, each name below is
prefixed with it, as in ``prod/phlare:tick``. Celery adds the same prefix (``CELERY_BROKER_TRANSPORT_OPTIONS``), so
workers list their queues without it. Single-use keys contain the ring's name instead: see :func:`new_name`. A Redis in
``PHLARE_QUEUE_REDIS_URLS`` has only push queues, payloads and acks.

| name | type | content | lifetime |
| --- | --- | --- | --- |
| ``ingester.<id>`` | list | Celery messages that refer to payloads | while the ingester is known |
| ``ingester.<id>.read`` | list | Celery messages of reads, maintenance and commands | likewise |
| ``phlare.general``, ``phlare.blocks`` | list | Celery messages for general workers | always |
| ``phlare:payload:<name>`` | string | push records, a read request or a command | until processed or expired |
| ``phlare:acks:<process>`` | list | acks from ingesters to one web process | a minute if unread |
| ``phlare:reply:<query>`` | list | replies to one query or command | a minute if unread |
| ``phlare:turns`` | list | tenants with slices queued for block workers, next one last | while there are any |
| ``phlare:turns:<tenant>`` | sorted set | the tenant's query slices by round | until dequeued or expired |
| ``phlare:given-up:<query>`` | string | empty; the query was cancelled | a minute |
| ``phlare:query-reports`` | hash | each web process's running and queued queries | 15 seconds |
| ``phlare:ingester:<id>`` | string | the ingester's latest status | a minute |
| ``phlare:outcomes:<bucket>`` | hash | counts of pushes, queries and acks in ten seconds | five minutes |
| ``phlare:rate:<tenant>`` | hash | token bucket of a tenant: bytes and time (us) | a minute after it is full |
| ``phlare:series:<tenant>`` | hash | numbers of active series in this window and the one before | three windows |
| ``phlare:series:<tenant>:<window>:<set>`` | set | 64-bit numbers of series active in a window | three windows |
| ``phlare:written:<tenant>`` | sorted set | times of its last writes of metrics | ten minutes after its last query |
| ``phlare:upload:<tenant>:<digest>`` | string | when (ns) an upload first arrived | half an hour at most |
| ``phlare:counters:<tenant>`` | hash | last readings of some OTLP counters | 15 minutes after the last reading |
| ``phlare:inbox:<tenant>`` | hash | rows of the push inbox, with their counts | a day after the last push |
| ``phlare:inbox:<tenant>:well`` | sorted set | index of the rows of successful pushes | likewise |
| ``phlare:inbox:<tenant>:trouble`` | sorted set | index of the other rows | likewise |
| ``phlare:inboxes`` | sorted set | tenants with an inbox by the time (ms) of their last push | always |
| ``phlare:copy:<records>`` | hash | tenants' settings or digests of tokens, signed | a day after the last process |
| ``phlare:static:<name>`` | string | a static file of some version, signed and compressed | two days |
| ``phlare:static-of:<digest>`` | string | empty; the static files of this version are stored | a day |
| ``phlare:shut-down`` | set | ingesters that reported that they were shut down | a minute |
| ``phlare:duties`` | hash | when (s) each duty of the workers last succeeded | a week after the last tick |
| ``phlare:retention``, ``phlare:audit:turn`` | string | the lock of that periodic job | as the job declares |
| ``phlare:audit:<sweep>`` | string | the last key that a sweep of the audit has compared | until the sweep ends |
| ``phlare:audit:<sweep>:begun`` | string | empty; the sweep began within its period | an hour at most |
| ``phlare:unsaved-disks`` | string | free space of the disks, while the database cannot store it | three measurements |
| ``phlare:unreadable`` | sorted set | blocks that could not be read, with the reason, by the time (s) | an hour |
| ``phlare:receivers`` | string | the workers' list of alert and release receivers | always |
| ``phlare:receiver:<digest>`` | hash | the receiver's last delivery and current problem | a month |
| ``phlare:receiver:<digest>:refused`` | hash | why the receiver rejects individual alerts | a day |
| ``phlare:receiver:<name>:stalled`` | string | since when (ms) all workers' deliveries fail | two minutes |
| ``phlare:receiver:<digest>:test`` | string | empty; a test of the receiver is running | half a minute |
| ``phlare:unuploaded`` | sorted set | ingesters by the time (ms) of their oldest data not yet uploaded | always |
"""

import re
import uuid

from django.conf import settings

_PREFIX: str = settings.RING.key_prefix

GENERAL_QUEUE = f"{_PREFIX}phlare.general"
BLOCKS_QUEUE = f"{_PREFIX}phlare.blocks"
UNUPLOADED_KEY = f"{_PREFIX}phlare:unuploaded"
INBOXES_KEY = f"{_PREFIX}phlare:inboxes"
INBOX_PREFIX = f"{_PREFIX}phlare:inbox:"
TURNS_KEY = f"{_PREFIX}phlare:turns"
FOREGROUND_KEY = f"{_PREFIX}phlare:foreground"
TICK_KEY = f"{_PREFIX}phlare:tick"
#: TTL of the heartbeat that each periodic run leaves there.
TICK_TTL_SECONDS = 3600
DUTIES_KEY = f"{_PREFIX}phlare:duties"
QUERY_REPORTS_KEY = f"{_PREFIX}phlare:query-reports"
AUDIT_PREFIX = f"{_PREFIX}phlare:audit:"
OVERDUE_KEY = f"{_PREFIX}phlare:overdue"
UNSAVED_DISKS_KEY = f"{_PREFIX}phlare:unsaved-disks"
UNREADABLE_KEY = f"{_PREFIX}phlare:unreadable"
RECEIVERS_KEY = f"{_PREFIX}phlare:receivers"
RECEIVER_PREFIX = f"{_PREFIX}phlare:receiver:"

#: TTL of an unread reply. Readers wait only seconds, so this just cleans up after crashes.
REPLY_TTL_SECONDS = 60

_WRITE_QUEUE = re.compile(re.escape(_PREFIX) + r"ingester\.([A-Za-z0-9_-][A-Za-z0-9._-]{0,199})")
_READ_SUFFIX = ".read"


def write_queue(instance: str) -> str:
    """Return the name of an ingester's push queue."""
    return f"{_PREFIX}ingester.{instance}"


def read_queue(instance: str) -> str:
    """Return the name of an ingester's read queue.

    Reads have their own queue so that reads and pushes do not block each other.
    """
    return f"{write_queue(instance)}{_READ_SUFFIX}"


def instance_of_queue(key: str) -> str | None:
    """Return the ingester that owns a push or read queue, or None if `key` is not such a queue."""
    found = _WRITE_QUEUE.fullmatch(key)
    return None if found is None else found[1].removesuffix(_READ_SUFFIX)


def new_name() -> str:
    """Return a unique name for a payload, a process or a query.

    The name is sent in messages, and the receiver derives Redis keys from the name. The name starts with a prefix that
    identifies the ring.
    """
    return f"{settings.RING.name}/{uuid.uuid4().hex}"


def payload_key(name: str) -> str:
    return f"phlare:payload:{name}"


def acks_key(process: str) -> str:
    """Key of the list of acks for one web process."""
    return f"phlare:acks:{process}"


def reply_key(query: str) -> str:
    """Key of the list of replies to one query."""
    return f"phlare:reply:{query}"


def turns_key(tenant: str) -> str:
    """Key of a tenant's query slices that are waiting for block workers."""
    return f"{TURNS_KEY}:{tenant}"


def job_lock_key(name: str) -> str:
    """Key of a periodic job's lock."""
    return f"{_PREFIX}phlare:{name}"


def cancelled_key(query: uuid.UUID) -> str:
    """Key that marks a query as cancelled."""
    return f"{_PREFIX}phlare:given-up:{query}"


def progress_key(query: uuid.UUID) -> str:
    """Key of a query's progress."""
    return f"{_PREFIX}phlare:progress:{query}"


def inbox_keys(tenant: str) -> tuple[str, str, str]:
    """Keys of a tenant's push inbox: its rows, the index of successful pushes, and the index of pushes with
    problems.
    """
    rows = f"{INBOX_PREFIX}{tenant}"
    return rows, f"{rows}:well", f"{rows}:trouble"


def inbox_hours_key(tenant: str) -> str:
    """Key of a tenant's hourly push statistics."""
    return f"{INBOX_PREFIX}{tenant}:hours"


def copy_key(records: str) -> str:
    """Key under which Redis stores a copy of one kind of database records, such as tokens or tenant settings."""
    return f"{_PREFIX}phlare:copy:{records}"


def static_file_key(name: str) -> str:
    """Key of a static file. `name` includes a hash of the content."""
    return f"{_PREFIX}phlare:static:{name}"


def static_version_key(version: str) -> str:
    """Key that marks all static files of a version as stored."""
    return f"{_PREFIX}phlare:static-of:{version}"


def shut_down_key() -> str:
    """Key of the set of ingesters that recently reported that they were shut down."""
    return f"{_PREFIX}phlare:shut-down"


def ingester_status_key(instance: str) -> str:
    """Key of an ingester's latest status."""
    return f"{_PREFIX}phlare:ingester:{instance}"


def outcomes_key(bucket: int) -> str:
    """Key of the outcomes of requests in one time bucket."""
    return f"{_PREFIX}phlare:outcomes:{bucket}"


def rate_key(tenant: str) -> str:
    """Key of a tenant's token bucket."""
    return f"{_PREFIX}phlare:rate:{tenant}"


def series_key(tenant: str) -> str:
    """Key of a tenant's series count. It is also the prefix of the keys that store the tenant's sets of
    active series.
    """
    return f"{_PREFIX}phlare:series:{tenant}"


def write_times_key(tenant: str) -> str:
    """Key of the timestamps of a tenant's recent writes."""
    return f"{_PREFIX}phlare:written:{tenant}"


def totals_key(tenant: str, name: str) -> str:
    """Key of the running total of a series whose samples arrive as deltas."""
    return f"{_PREFIX}phlare:total:{tenant}:{name}"


def upload_key(tenant: str, digest: str) -> str:
    """Key of the time at which an upload first arrived."""
    return f"{_PREFIX}phlare:upload:{tenant}:{digest}"


def ignored_tenant_ids_key() -> str:
    """Key of the tenant ids that pushes have named while multi-tenancy was off."""
    return f"{_PREFIX}phlare:ignored-tenant-ids"


def counter_readings_key(tenant: str) -> str:
    """Key of the last readings of a tenant's OTLP counters."""
    return f"{_PREFIX}phlare:counters:{tenant}"


def replica_key(tenant: str) -> str:
    """Prefix of a tenant's HA tracker keys. Each key stores the elected replica of one Prometheus HA cluster."""
    return f"{_PREFIX}phlare:replica:{tenant}"
