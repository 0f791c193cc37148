"""Every Redis key and queue name of the database, in one place. The ring names its own keys (:mod:`ring.redis_store`).

Clusters share a Redis when their rings have different names. Each name below begins with the ring's, as in
``prod/phlare:tick``, unless the ring has the default name. Celery puts the same in front of its queues
(``CELERY_BROKER_TRANSPORT_OPTIONS``), so workers name theirs without it. What is made for one use has the ring's name
inside, see :func:`new_name`. A Redis of ``PHLARE_QUEUE_REDIS_URLS`` has queues of pushes, payloads and acks only.

| name | type | holds | lives |
| --- | --- | --- | --- |
| ``ingester.<id>`` | list | Celery messages that name payloads, never their bytes | while the ingester is known |
| ``ingester.<id>.read`` | list | Celery messages of reads, maintenance and orders | likewise |
| ``phlare.general``, ``phlare.blocks`` | list | Celery messages for general workers | always |
| ``phlare:payload:<name>`` | string | push records, a read request or an order | until answered, bounded by a time |
| ``phlare:acks:<process>`` | list | answers of ingesters to one web process | a minute unread at most |
| ``phlare:reply:<query>`` | list | answers to one query or order | a minute unread at most |
| ``phlare:turns`` | list | tenants whose questions wait for block workers, the next one last | while there are any |
| ``phlare:turns:<tenant>`` | sorted set | slices of its questions by their rounds | until taken, bounded by a time |
| ``phlare:given-up:<query>`` | string | nothing; a page does not wait for this query any more | a minute |
| ``phlare:ingester:<id>`` | string | what an ingester last said of itself | a minute |
| ``phlare:rate:<tenant>`` | hash | token bucket of a tenant: bytes, and when (us) | until it is full, and a minute |
| ``phlare:series:<tenant>`` | hash | numbers of active series in this window and the one before | three windows |
| ``phlare:series:<tenant>:<window>:<set>`` | set | 64-bit numbers of series active in a window | three windows |
| ``phlare:written:<tenant>`` | sorted set | times of its last writes of metrics | ten minutes after its last query |
| ``phlare:upload:<tenant>:<digest>`` | string | when (ns) an upload first arrived | half an hour at most |
| ``phlare:inbox:<tenant>`` | hash | rows of the push inbox, with their counts | a day after the last push |
| ``phlare:inbox:<tenant>:well`` | sorted set | the order of its rows of pushes that went well | likewise |
| ``phlare:inbox:<tenant>:trouble`` | sorted set | the order of the others | likewise |
| ``phlare:inboxes`` | sorted set | tenants with an inbox by the time (ms) of their last push | always |
| ``phlare:copy:<records>`` | hash | tenants' settings or digests of tokens, signed | a day after the last process |
| ``phlare:static:<name>`` | string | a static file of some version, signed and compressed | two days |
| ``phlare:static-of:<digest>`` | string | nothing; the static files of this version are there | a day |
| ``phlare:shut-down`` | set | ingesters that have said that they were shut down | a minute |
| ``phlare:retention`` | string | whose turn it is to delete old blocks | half a minute |
| ``phlare:unreadable`` | sorted set | blocks that could not be read, with the reason, by the time (s) | an hour |
| ``phlare:told:<digest>`` | string | nothing; the webhook was told of this release | a month |
| ``phlare:receivers`` | string | who is told of alerts and releases, as workers have it | always |
| ``phlare:receiver:<digest>`` | hash | when a receiver last took a message, and why it takes none | a month |
| ``phlare:receiver:<digest>:refused`` | hash | why it does not take messages about some alerts | a day |
| ``phlare:receiver:<digest>:test`` | string | nothing; a test of the receiver is under way | half a minute |
| ``phlare:unuploaded`` | sorted set | ingesters by the time (ms) since when they hold data not uploaded | always |
"""

from __future__ import annotations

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
TICK_KEY = f"{_PREFIX}phlare:tick"
RETENTION_KEY = f"{_PREFIX}phlare:retention"
UNREADABLE_KEY = f"{_PREFIX}phlare:unreadable"
NOTIFIED_PREFIX = f"{_PREFIX}phlare:told:"
RECEIVERS_KEY = f"{_PREFIX}phlare:receivers"
RECEIVER_PREFIX = f"{_PREFIX}phlare:receiver:"

#: Seconds an unread answer waits for its reader. Readers wait seconds, so a minute only bounds what crashes leave
#: behind.
REPLY_TTL_SECONDS = 60

_WRITE_QUEUE = re.compile(re.escape(_PREFIX) + r"ingester\.([A-Za-z0-9_-][A-Za-z0-9._-]{0,199})")
_READ_SUFFIX = ".read"


def write_queue(instance: str) -> str:
    """Queue of one ingester's pushes."""
    return f"{_PREFIX}ingester.{instance}"


def read_queue(instance: str) -> str:
    """Queue of one ingester's reads and maintenance, apart from its pushes so that neither waits for the other."""
    return read_queue_beside(write_queue(instance))


def read_queue_beside(queue: str) -> str:
    """Queue of an ingester's reads, from that of its pushes."""
    return f"{queue}{_READ_SUFFIX}"


def instance_of_queue(key: str) -> str | None:
    """Return whose queue of either kind a key is, or None when it is no queue of an ingester."""
    found = _WRITE_QUEUE.fullmatch(key)
    return None if found is None else found[1].removesuffix(_READ_SUFFIX)


def new_name() -> str:
    """Return a name for something that is used once: a payload, a process or a query that waits for answers.

    It travels in messages, so whoever takes one finds the keys, and can tell whose it is.
    """
    return f"{settings.RING.name}/{uuid.uuid4().hex}"


def payload_key(name: str) -> str:
    """Key of one payload."""
    return f"phlare:payload:{name}"


def acks_key(process: str) -> str:
    """Key of the answers to one web process."""
    return f"phlare:acks:{process}"


def reply_key(query: str) -> str:
    """Key of the answers to one query."""
    return f"phlare:reply:{query}"


def turns_key(tenant: str) -> str:
    """Key of a tenant's questions that wait for block workers."""
    return f"{TURNS_KEY}:{tenant}"


def given_up_key(query: uuid.UUID) -> str:
    """Key that is there once a page has given up a query."""
    return f"{_PREFIX}phlare:given-up:{query}"


def progress_key(query: uuid.UUID) -> str:
    """Key of how far a query is that its client named."""
    return f"{_PREFIX}phlare:progress:{query}"


def inbox_keys(tenant: str) -> tuple[str, str, str]:
    """Keys of a tenant's push inbox: its rows, and the order of those that went well and of those that did not."""
    rows = f"{INBOX_PREFIX}{tenant}"
    return rows, f"{rows}:well", f"{rows}:trouble"


def inbox_hours_key(tenant: str) -> str:
    """Key of how the profiles of a tenant fared, by the hour."""
    return f"{INBOX_PREFIX}{tenant}:hours"


def copy_key(records: str) -> str:
    """Key of the copy of some records of the database."""
    return f"{_PREFIX}phlare:copy:{records}"


def static_file_key(name: str) -> str:
    """Key of a static file, by the name that holds a digest of its content."""
    return f"{_PREFIX}phlare:static:{name}"


def static_version_key(version: str) -> str:
    """Key that is there while all static files of a version are."""
    return f"{_PREFIX}phlare:static-of:{version}"


def shut_down_key() -> str:
    """Key of the ingesters that have lately said that they were shut down."""
    return f"{_PREFIX}phlare:shut-down"


def ingester_status_key(instance: str) -> str:
    """Key of what an ingester last said of itself."""
    return f"{_PREFIX}phlare:ingester:{instance}"


def rate_key(tenant: str) -> str:
    """Key of a tenant's token bucket."""
    return f"{_PREFIX}phlare:rate:{tenant}"


def series_key(tenant: str) -> str:
    """Key of the count of a tenant's series; its sets begin with it."""
    return f"{_PREFIX}phlare:series:{tenant}"


def write_times_key(tenant: str) -> str:
    """Key of the times of the samples that a tenant wrote lately."""
    return f"{_PREFIX}phlare:written:{tenant}"


def totals_key(tenant: str, name: str) -> str:
    """The running total of a series whose samples come as deltas."""
    return f"{_PREFIX}phlare:total:{tenant}:{name}"


def upload_key(tenant: str, digest: str) -> str:
    """Key of the time at which an upload first arrived."""
    return f"{_PREFIX}phlare:upload:{tenant}:{digest}"


def replica_key(tenant: str) -> str:
    """Beginning of the keys that say which replica of each Prometheus a tenant's samples are taken from."""
    return f"{_PREFIX}phlare:replica:{tenant}"
