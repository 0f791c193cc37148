"""All settings of the database as one immutable value. The composition root passes its fields to the components.

Per-tenant limits are in :mod:`ingest.profiles.limits`, and membership settings are in the ``ring`` package.
"""

from dataclasses import dataclass, field
from pathlib import Path

from ingest.text.networks import NetworkBlocklist

MIB = 1 << 20
GIB = 1 << 30


@dataclass(frozen=True, slots=True)
class IngestConfig:
    """Settings of the write path, the ingesters and the read path of one process."""

    data_dir: Path
    """Root directory of all local data."""

    instance_id: str = ""
    """Identifier of the ingester that runs in this process; empty in every other process."""

    zone: str = ""
    """Availability zone of this process; empty means none."""

    multitenancy_enabled: bool = False
    """Whether requests must name their tenant; otherwise all data belongs to ``anonymous``."""

    # -------------------------------------------------------------------------------------------------- write path

    push_deadline_seconds: float = 5.0
    """How long a push waits for its quorum before it fails as unavailable."""

    payload_keep_seconds: int = 600
    """How long a pushed payload stays in Redis for an unavailable ingester. An ingester that restarts within this time
    catches up from its queue.
    """

    max_queue_messages: int = 2_000
    """Queue length above which an ingester counts as overloaded.

    An overloaded ingester still receives messages, but pushes do not wait for its acks.
    """

    max_outstanding_bytes: int = 256 * MIB
    """Maximum payload bytes per web process that are waiting for acks from replicas. Further pushes are rejected."""

    # --------------------------------------------------------------------------------------------------- ingester

    head_max_bytes: int = 64 * MIB
    """Memory size at which a tenant's head is sealed and written as a block."""

    head_max_age_seconds: float = 3600.0
    """Age of a head at which it is sealed even when it is small."""

    heads_max_bytes: int = 512 * MIB
    """Maximum memory of all heads of an ingester, including sealed heads.

    Above this limit, writes are rejected because of overload. Writing a block takes about 300 MiB more.
    """

    wal_segment_bytes: int = 32 * MIB
    """Size at which a WAL segment is closed and a new segment is started."""

    wal_checkpoint_bytes: int = 256 * MIB
    """WAL size that triggers a checkpoint. A checkpoint copies the records that are still needed out of the oldest
    segments.
    """

    min_free_disk_bytes: int = 512 * MIB
    """Free space in the data directory below which an ingester becomes read-only."""

    upload_interval_seconds: float = 15.0
    """Interval between checks for blocks that have not been uploaded yet."""

    upload_retry_max_seconds: float = 300.0
    """Maximum delay between attempts to upload a block. The delay starts at one second and doubles."""

    local_retention_seconds: float = 900.0
    """How long an uploaded block stays on the ingester's disk, so that running queries can finish."""

    flush_on_shutdown: bool = True
    """Whether an ingester writes its heads as blocks and uploads them at shutdown.

    An ingester that still has data to upload never unregisters, regardless of the ring's setting.
    """

    leave_timeout_seconds: float = 60.0
    """How long an ingester may take to flush and upload its heads at shutdown. Data that is left over stays
    in the WAL.
    """

    # -------------------------------------------------------------------------------------------------- read path

    pyroscope_sums: bool = False
    """Whether the Pyroscope API sums gauge profiles over time, as Pyroscope does, instead of averaging them."""

    query_deadline_seconds: float = 30.0
    """How long a query waits for its sources. Sources that respond later are reported as missing."""

    query_threads: int = 8
    """Queries that a web process runs at once. A tenant or client with none running gets one of 12 further threads."""

    query_queue_length: int = 256
    """Queries of one tenant that may wait in a web process. Further ones are rejected with status 429."""

    query_memory_bytes: int = 512 << 20
    """Estimated memory that the large queries of one process may use together. Further ones wait."""

    request_memory_bytes: int = 1 << 30
    """Measured memory of one request in a web process. A request that uses more is stopped."""

    push_cpu_seconds: float = 30.0
    """CPU time of one push or upload in a web process. A request that uses more is stopped."""

    query_cpu_seconds: float = 120.0
    """CPU time of any other request in a web process."""

    slow_query_seconds: float = 5.0
    """A query that runs for longer than this is logged. Its time in the queue does not count."""

    query_max_blocks: int = 5_000
    """Maximum number of blocks that a query may read from the bucket. Larger queries are rejected.

    For comparison, three ingesters write 2,160 hourly blocks per month, before compaction.
    """

    core_hour_price: float = 0.0
    """Price per core-hour; 0 hides costs."""

    currency: str = ""
    """Currency shown after amounts of money."""

    query_hedge_seconds: float = 1.0
    """The delay before a hedged request. With a delay of 0, all ingesters are queried at once.

    A query is first sent to only as many ingesters as it needs. If the result is still incomplete after this delay, the
    query is sent to one more zone or ingester.
    """

    shard_lookback_seconds: float = 43_200.0
    """How long a tenant's queries are still sent to an ingester after the ingester last received that tenant's writes.

    This period must cover the time during which data exists only on ingesters. The period is extended if an ingester
    reports older data that is not uploaded.
    """

    debuginfo_max_bytes: int = GIB
    """Maximum size of an uploaded debug information file; 0 disables uploads."""

    debuginfod_url: str = field(default="", repr=False)
    """debuginfod server for debug information that was not uploaded; empty disables it."""

    # -------------------------------------------------------------------------------------------------- messages

    release_webhook: str = field(default="", repr=False)
    """Webhook URL for reports on new releases. Treated as a secret."""

    notify_incidents: bool = False
    """Whether the alert webhook and the Alertmanagers are notified of incidents too."""

    added_receivers_enabled: bool = True
    """Whether tenants' admins may add webhooks for their alerts. Workers then connect to hosts that they choose."""

    receiver_forbidden_networks: NetworkBlocklist = field(default_factory=NetworkBlocklist)
    """Networks that the webhooks of tenants' admins may not call."""

    weekly_report: bool = False
    """Whether the release webhook also receives the weekly report. Off by default, since receivers expect only
    releases.
    """

    alert_webhook: str = field(default="", repr=False)
    """Webhook URL that is notified when alerts fire and resolve. Treated as a secret."""

    heartbeat_url: str = field(default="", repr=False)
    """URL that is requested regularly while a new incident would be reported. Treated as a secret."""

    alertmanager_urls: tuple[str, ...] = field(default=(), repr=False)
    """External Alertmanagers. Each receives all alerts."""

    alertmanager_program: str = ""
    """Name or path of the Alertmanager binary to run for each tenant that has a configuration; empty disables this."""

    site_url: str = ""
    """Base URL of the web pages, for links in notifications; empty omits the links."""

    own_metrics_tenant: str = ""
    """Tenant in which the server's own metrics are stored; empty disables this."""

    # ------------------------------------------------------------------------------------------------------- retention

    retention_interval_seconds: float = 60.0
    """Interval between checks for blocks that are past their retention period."""

    retention_delay_seconds: float = 43_200.0
    """Delay between hiding a block from queries and deleting its objects.

    A wrong retention setting can be reverted during this delay. The delay must be longer than any query that may still
    read the block.
    """

    # ------------------------------------------------------------------------------------------------------ compaction

    compaction_enabled: bool = True
    """Whether general workers compact the ingesters' blocks into hourly and daily blocks."""

    compaction_interval_seconds: float = 300.0
    """Interval between checks for blocks to compact."""

    compaction_jobs: int = 1
    """Maximum concurrent compaction jobs across all workers. Each occupies one thread of a general worker."""

    compaction_job_bytes: int = GIB
    """Maximum total size of the source blocks of a job. The job needs three times as much disk space on the worker."""

    compaction_memory_bytes: int = 512 * MIB
    """Memory budget of a general worker during compaction. More memory allows larger blocks, so a large tenant needs
    fewer objects.
    """

    compaction_grace_seconds: float = 900.0
    """How long compacted source blocks stay in the bucket, so that running queries can finish.

    Must be at least three times the query deadline.
    """

    # -------------------------------------------------------------------------------------------------------- roll-ups

    rollup_labels: tuple[str, ...] = (
        "version", "service_version", "env", "environment", "deployment_environment", "deployment_environment_name",
        "region", "cloud_region", "cluster", "k8s_cluster_name", "namespace", "k8s_namespace_name",
    )  # fmt: skip
    """Labels that roll-ups preserve. A high-cardinality label makes the roll-ups as large as the profiles."""

    # ------------------------------------------------------------------------------------------------------ push inbox

    inbox_rows: int = 100
    """Rows in a tenant's push inbox, counted separately for successful and failed pushes; 0 disables the inbox."""

    inbox_tenants: int = 100
    """Maximum number of tenants with a push inbox. The inboxes of the tenants that pushed most recently are retained.

    All inboxes together take at most ``2 * inbox_rows * inbox_tenants`` times 2.5 KiB in Redis, and typically a quarter
    of that.
    """

    inbox_keep_seconds: float = 86_400.0
    """How long a tenant's inbox is retained after its last push."""

    # -------------------------------------------------------------------------------------------------- periodic work

    tick_seconds: float = 15.0
    """Interval between runs of periodic work."""

    @property
    def upload_seconds(self) -> float:
        """Maximum time for which a profile exists only on ingesters.

        This assumes that the bucket is writable, and allows for one failed upload attempt.
        """
        return self.head_max_age_seconds + self.upload_interval_seconds + self.upload_retry_max_seconds

    @property
    def held_seconds(self) -> float:
        """Maximum time that a profile stays on ingesters, including local retention after the upload."""
        return self.upload_seconds + self.local_retention_seconds

    @property
    def longest_query_seconds(self) -> float:
        """Maximum time between a query's catalogue lookup and its last read of a block."""
        # A query reads digests, profile ids and rows from the bucket, each within its own deadline.
        return 3 * self.query_deadline_seconds

    def validate_retention(self) -> list[str]:
        """Return one message per contradiction in the retention settings."""
        if self.retention_delay_seconds < self.longest_query_seconds:
            return [
                f"The deletion delay ({self.retention_delay_seconds:g} s) is too short: a running query may "
                f"read a block for up to {self.longest_query_seconds:g} s (three times the query deadline)."
            ]
        return []

    def validate(self) -> list[str]:
        """Return one message per contradiction between settings."""
        if self.shard_lookback_seconds < self.upload_seconds:
            return [
                f"The shard lookback ({self.shard_lookback_seconds:g} s) is too short, so queries could miss "
                f"profiles that are not uploaded yet. An upload can take up to {self.upload_seconds:g} s "
                "(head age plus upload interval plus retry delay)."
            ]
        return []
