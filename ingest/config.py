"""All settings of the database as one frozen value. The composition root hands its fields to the parts.

Limits of a tenant are not here but in :mod:`ingest.profiles.limits`; what concerns membership is the ring's own.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path

MIB = 1 << 20
GIB = 1 << 30


@dataclass(frozen=True, slots=True)
class IngestConfig:
    """Settings of the write path, the ingesters and the read path of one process."""

    data_dir: Path
    """Root of everything kept on this machine."""

    instance_id: str = ""
    """Identifier of the ingester that runs in this process; empty in every other process."""

    zone: str = ""
    """Availability zone of this process; empty means none."""

    multitenancy_enabled: bool = False
    """Whether requests must name their tenant; otherwise all data belongs to ``anonymous``."""

    # -------------------------------------------------------------------------------------------------- write path

    push_deadline_seconds: float = 5.0
    """How long a push waits for its quorum before it is answered as unavailable."""

    payload_keep_seconds: int = 600
    """How long a pushed payload waits in Redis for an ingester that is away: the window in which a restarted ingester
    still catches up from its queue."""

    max_queue_messages: int = 2_000
    """Messages waiting for one ingester beyond which it counts as overloaded: what it still gets nobody waits for."""

    max_outstanding_bytes: int = 256 * MIB
    """Payload bytes one web process keeps for replicas that have not answered yet; beyond it pushes are refused."""

    # --------------------------------------------------------------------------------------------------- ingester

    head_max_bytes: int = 64 * MIB
    """Memory of one tenant's head at which it is sealed and written as a block."""

    head_max_age_seconds: float = 3600.0
    """Age of a head at which it is sealed even when it is small."""

    heads_max_bytes: int = 512 * MIB
    """Memory of all heads of one ingester together, sealed ones included; beyond it writes are refused as overload.
    An ingester takes about 300 MiB beside them when it writes a block."""

    wal_segment_bytes: int = 32 * MIB
    """Size at which a segment of the write-ahead log is cut."""

    wal_checkpoint_bytes: int = 256 * MIB
    """Size of a log beyond which what its heads still need of the oldest segments is copied out of the rest."""

    min_free_disk_bytes: int = 512 * MIB
    """Free space of the data directory below which an ingester only reads."""

    upload_interval_seconds: float = 15.0
    """Pause between two looks for written blocks that are not uploaded yet."""

    upload_retry_max_seconds: float = 300.0
    """Longest pause between two attempts to upload the same block; pauses double from one second."""

    local_retention_seconds: float = 900.0
    """How long an uploaded block stays on the ingester's disk, so that running queries finish on it."""

    flush_on_shutdown: bool = True
    """Whether a stopping ingester writes its heads as blocks and uploads them. Whoever keeps something unregisters
    never, whatever the ring's own setting says."""

    leave_timeout_seconds: float = 60.0
    """How long a stopping ingester may take to flush and upload its heads; what is left stays in its log."""

    # -------------------------------------------------------------------------------------------------- read path

    pyroscope_sums: bool = False
    """Whether answers over Pyroscope's protocol add up all profiles also of what is in use, as Pyroscope does."""

    query_deadline_seconds: float = 30.0
    """How long a query waits for its sources; later ones are reported as missing."""

    query_max_blocks: int = 5_000
    """Blocks of the bucket one query may read; one that would read more is refused. A month of hourly
    blocks of three ingesters is 2 160 before they are merged."""

    core_hour_price: float = 0.0
    """Price of one core for an hour; 0 shows no money."""

    currency: str = ""
    """What is written behind amounts of money."""

    query_hedge_seconds: float = 1.0
    """A query asks only as many ingesters as its answer needs, and one more zone, or ingester, after this delay while
    the answer is not complete; 0 asks all at once."""

    shard_lookback_seconds: float = 43_200.0
    """How long an ingester that once took a tenant's writes is asked for them: has to cover the time in which data is
    only on ingesters. It is stretched when an ingester says that its data waits for longer."""

    debuginfo_max_bytes: int = GIB
    """Size of an uploaded file of debug information; 0 takes none."""

    debuginfod_url: str = field(default="", repr=False)
    """Server that is asked for debug information nobody uploaded; empty asks none."""

    # -------------------------------------------------------------------------------------------------- messages

    release_webhook: str = field(default="", repr=False)
    """Address that is told what new releases did; a secret."""

    weekly_report: bool = False
    """Whether that address also gets the report of each week. Programs that receive there expect releases."""

    alert_webhook: str = field(default="", repr=False)
    """Address that is told when alerts begin and end; a secret."""

    alertmanager_urls: tuple[str, ...] = field(default=(), repr=False)
    """Alertmanagers that are told of alerts, each of all."""

    alertmanager_program: str = ""
    """Name or path of the Alertmanager that is run for each tenant with a configuration; empty = none is."""

    site_url: str = ""
    """Address of the pages, for links in messages; empty = they have none."""

    own_metrics_tenant: str = ""
    """Tenant that is given the server's own metrics; empty = nobody keeps them."""

    # ------------------------------------------------------------------------------------------------------- retention

    retention_interval_seconds: float = 60.0
    """Pause between two looks for blocks that are older than their tenant keeps them."""

    retention_delay_seconds: float = 43_200.0
    """From the moment a block is hidden from queries until its objects are deleted: the time in which a wrong setting
    can be taken back. Longer than any query that may still know of the block."""

    # ------------------------------------------------------------------------------------------------------ compaction

    compaction_enabled: bool = True
    """Whether general workers merge the blocks of ingesters into blocks of an hour and of a day."""

    compaction_interval_seconds: float = 300.0
    """Pause between two looks for blocks that are to be merged."""

    compaction_jobs: int = 1
    """Merges of all workers together at once. Each keeps a thread of a general worker from queries and other work."""

    compaction_job_bytes: int = GIB
    """Most bytes of the blocks that one job merges; it needs three times that on the worker's disk."""

    compaction_memory_bytes: int = 512 * MIB
    """Memory of a general worker while it merges. With more of it a merged block holds more profiles, so that a large
    tenant leaves fewer objects."""

    compaction_grace_seconds: float = 900.0
    """How long a merged block stays in the bucket for queries that know of it, three deadlines of a query at least."""

    # -------------------------------------------------------------------------------------------------------- roll-ups

    rollup_retention_seconds: float = 365 * 86_400.0
    """How long the sums by function and hour are kept, for tenants whose blocks go earlier."""

    rollup_labels: tuple[str, ...] = (
        "version", "service_version", "env", "environment", "deployment_environment", "deployment_environment_name",
        "region", "cloud_region", "cluster", "k8s_cluster_name", "namespace", "k8s_namespace_name",
    )  # fmt: skip
    """Labels by which these sums can be told apart. One with many values makes them as large as the profiles."""

    # ------------------------------------------------------------------------------------------------------ push inbox

    inbox_rows: int = 100
    """Rows of a tenant's push inbox for pushes that went well, and again for those that did not; 0 keeps no inbox."""

    inbox_tenants: int = 100
    """Tenants with an inbox; of more, those that pushed last. All inboxes take at most
    ``2 * inbox_rows * inbox_tenants`` times 2.5 KiB of Redis, and a quarter of that in practice."""

    inbox_keep_seconds: float = 86_400.0
    """How long the inbox of a tenant is kept after its last push."""

    # -------------------------------------------------------------------------------------------------- periodic work

    tick_seconds: float = 15.0
    """Pause between two rounds of periodic work."""

    @property
    def upload_seconds(self) -> float:
        """Longest time for which only ingesters have a profile while the bucket can be written, one failure
        included.
        """
        return self.head_max_age_seconds + self.upload_interval_seconds + self.upload_retry_max_seconds

    @property
    def held_seconds(self) -> float:
        """Longest time for which ingesters have a profile, the copy that stays on their disks after the upload
        included.
        """
        return self.upload_seconds + self.local_retention_seconds

    @property
    def longest_query_seconds(self) -> float:
        """Longest time for which a query may read a block after its one look into the catalogue."""
        # Of the bucket it asks for digests, identities and rows, each within the deadline.
        return 3 * self.query_deadline_seconds

    def validate_retention(self) -> list[str]:
        """Return the contradictions in the settings of retention, one sentence each."""
        if self.retention_delay_seconds < self.longest_query_seconds:
            return [
                f"The deletion delay ({self.retention_delay_seconds:g} s) is shorter than the time for which "
                f"a query may read a block ({self.longest_query_seconds:g} s, three times the query "
                "deadline)."
            ]
        return []

    def validate(self) -> list[str]:
        """Return the contradictions between settings, one sentence each."""
        if self.shard_lookback_seconds < self.upload_seconds:
            return [
                f"The shard lookback ({self.shard_lookback_seconds:g} s) is shorter than the time until "
                f"profiles are uploaded ({self.upload_seconds:g} s: head age, upload interval and retry "
                "delay), so queries could miss them."
            ]
        return []
