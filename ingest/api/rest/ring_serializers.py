"""Serializers for the ring endpoints."""

from rest_framework import serializers

from ingest.api.rest.fields import CountField
from ingest.api.rest.health_serializers import VerdictResponse
from ingest.operations.types import GOOD, QueueAction, RingAction
from ingest.profiles.labels.selector import MAX_SELECTOR_CHARS
from ingest.profiles.tenant import DEFAULT_TENANT

MAX_LINES = 1000


class RingQuery(serializers.Serializer):
    """Options for the list of instances."""

    tokens = serializers.BooleanField(default=False, help_text="Include the tokens of every instance.")


class LinesQuery(serializers.Serializer):
    """Maximum length of a list."""

    limit = CountField(
        default=100, min_value=1, max_value=MAX_LINES, help_text="Maximum number of entries, newest first."
    )


class ShardQuery(serializers.Serializer):
    """Selects the tenant whose shard is returned."""

    tenant = serializers.CharField(default=DEFAULT_TENANT, help_text="Id of the tenant.")


class OwnersQuery(ShardQuery):
    """Labels of a series."""

    labels = serializers.CharField(
        max_length=MAX_SELECTOR_CHARS,
        help_text='All labels of one series in their stored form, such as `process_cpu{service_name="web"}`.',
    )


class FlushQuery(serializers.Serializer):
    """Options of a flush."""

    wait = serializers.BooleanField(default=False, help_text="Respond only when the upload has finished or failed.")


class ForgetQuery(serializers.Serializer):
    """Options for removing an instance."""

    force = serializers.BooleanField(
        default=False, help_text="Remove the instance even if it sends heartbeats or may have the last copy of data."
    )
    accepted_loss = serializers.CharField(
        default="",
        allow_blank=True,
        help_text="The forecast's `loss`. Accepts that loss only, and never removes a running instance.",
    )
    queue = serializers.ChoiceField(
        choices=[queue_action.value for queue_action in QueueAction],
        default=QueueAction.REROUTE.value,
        help_text="What to do with the pushes left in the instance's queue.",
    )


class ForecastQuery(serializers.Serializer):
    """The action to predict."""

    action = serializers.ChoiceField(
        choices=[RingAction.SET_READ_ONLY.value, RingAction.SHUTDOWN.value, RingAction.FORGET.value]
    )


class UnregisterQuery(serializers.Serializer):
    """Whether the ingester leaves the ring at its next stop."""

    value = serializers.BooleanField(help_text="Whether the ingester leaves the ring when it stops.")


class AbsentMemberResponse(serializers.Serializer):
    """An ingester that may have data to upload, but has not rejoined the ring since Redis lost its entry."""

    id = serializers.CharField()
    zone = serializers.CharField(allow_blank=True)


class InstanceResponse(serializers.Serializer):
    """One instance of the ring."""

    id = serializers.CharField()
    addr = serializers.CharField(help_text="Address with which the instance registered.")
    queue_redis = serializers.CharField(
        help_text=(
            "Name of the Redis server that hosts the instance's push queue. `main` is the server that also "
            "stores the ring."
        )
    )
    zone = serializers.CharField()
    state = serializers.CharField(
        help_text="State of the instance, as registered in the ring: PENDING, JOINING, ACTIVE or LEAVING."
    )
    shown_state = serializers.CharField(
        help_text="The registered state, or UNHEALTHY if the instance has no recent heartbeat."
    )
    healthy = serializers.BooleanField(help_text="Whether the instance has sent a recent heartbeat.")
    writable = serializers.BooleanField(help_text="Whether the instance currently accepts pushes.")
    readable = serializers.BooleanField(help_text="Whether the instance currently serves queries.")
    registered_at = serializers.FloatField(
        allow_null=True, help_text="When the instance registered, in Unix seconds. Null if unknown."
    )
    versions = serializers.ListField(
        child=serializers.ListField(),
        help_text="Protocols that the instance supports. Each entry is a pair of a protocol's name and its version.",
    )
    read_only = serializers.BooleanField()
    read_only_updated_at = serializers.FloatField(
        allow_null=True, help_text="When the read-only flag last changed, in Unix seconds. Null if it never changed."
    )
    tokens = serializers.IntegerField(help_text="Number of ring tokens that the instance owns.")
    token_list = serializers.ListField(child=serializers.IntegerField(), required=False)
    ownership = serializers.FloatField(help_text="Fraction of its zone's ring that the instance owns, from 0 to 1.")
    heartbeat_age_seconds = serializers.FloatField()
    stop_risk = serializers.CharField(
        allow_null=True,
        allow_blank=True,
        help_text="Why the instance must not be taken down now. Empty if that is safe, null if unknown.",
    )
    condition = serializers.CharField(
        allow_null=True, help_text="Why the instance does not store pushes in time, e.g. `stalled`. Null if it does."
    )
    write_latency_seconds = serializers.ListField(
        child=serializers.FloatField(allow_null=True),
        help_text="Mean time from sending a write to its ack, for each interval of `pushes`. Null without an ack.",
    )
    queue_depth = serializers.IntegerField(
        allow_null=True, help_text="Number of push messages in the instance's queue. Null if unknown."
    )
    read_queue_depth = serializers.IntegerField(
        allow_null=True, help_text="Number of queries in the instance's queue. Null if unknown."
    )
    oldest_message_seconds = serializers.FloatField(
        allow_null=True,
        help_text="Age of the oldest push in the instance's queue. Null if the queue is empty.",
    )
    status = serializers.DictField(help_text="Latest status reported by the ingester, e.g. `why_not_ready`.")


class PushIntervalResponse(serializers.Serializer):
    """The push requests of all web processes in ten seconds. The counts are null if no web process has reported."""

    start = serializers.IntegerField(help_text="Unix seconds, by the clock of the ring store.")
    accepted = serializers.IntegerField(allow_null=True)
    failed = serializers.IntegerField(allow_null=True, help_text="Server errors; not clients' mistakes or limits.")


class RingResponse(serializers.Serializer):
    """The ring."""

    name = serializers.CharField()
    replication_factor = serializers.IntegerField()
    zone_awareness_enabled = serializers.BooleanField()
    heartbeat_timeout_seconds = serializers.FloatField()
    now = serializers.FloatField(help_text="Current time in Unix seconds, by the clock of the ring store.")
    revision = serializers.IntegerField(help_text="Revision number that increases with each change of the ring.")
    stale_seconds = serializers.FloatField(
        help_text="Seconds since the ring store became unreadable. 0 if the data is current."
    )
    zones = serializers.ListField(child=serializers.CharField())
    tokens = serializers.IntegerField(help_text="Total number of tokens of all instances.")
    by_state = serializers.DictField(
        child=serializers.IntegerField(), help_text="Number of instances in each `shown_state`."
    )
    healthy_count = serializers.IntegerField(help_text="Instances with a recent heartbeat, including stalled ones.")
    ownership_spread = serializers.FloatField(
        help_text=(
            "Imbalance of the ring: the largest difference between an instance's ownership and its zone's mean "
            "ownership, as a fraction of that mean."
        )
    )
    writable_share = serializers.FloatField(
        help_text="Fraction of all series for which pushes are currently accepted, from 0 to 1."
    )
    readable = serializers.BooleanField(help_text="Whether queries can currently read every acknowledged profile.")
    instances = InstanceResponse(many=True)
    absent = AbsentMemberResponse(many=True)
    pushes = PushIntervalResponse(many=True, help_text="The last five minutes, oldest first. Empty if unknown.")
    shut_down = serializers.ListField(
        child=serializers.CharField(),
        help_text="Ingesters that have left the ring and can be restarted.",
    )
    verdict = VerdictResponse()
    problems = serializers.ListField(
        child=serializers.CharField(), help_text="The problems that the server's health status reports, if any."
    )
    notices = serializers.ListField(child=serializers.CharField())


class ChangeResponse(serializers.Serializer):
    """One change of the ring."""

    at_ms = serializers.IntegerField(help_text="Time of the change, by the clock of the ring store.")
    instance_id = serializers.CharField()
    before = serializers.CharField(
        allow_blank=True,
        help_text=(
            "State of the instance before the change, including UNHEALTHY. Empty if the instance had no ring entry."
        ),
    )
    after = serializers.CharField(
        allow_blank=True,
        help_text=(
            "State of the instance after the change, including UNHEALTHY. Empty if the change deleted the ring entry."
        ),
    )
    reason = serializers.CharField()


class RingHistoryResponse(serializers.Serializer):
    """The latest changes, newest first."""

    changes = ChangeResponse(many=True)


class AuditLineResponse(serializers.Serializer):
    """One action."""

    at = serializers.DateTimeField()
    actor = serializers.CharField()
    action = serializers.CharField()
    instance = serializers.CharField()
    outcome = serializers.CharField()
    detail = serializers.CharField()
    source = serializers.CharField()


class AuditResponse(serializers.Serializer):
    """The latest actions, newest first."""

    entries = AuditLineResponse(many=True)


class ShardResponse(serializers.Serializer):
    """Ingesters that store a tenant's profiles."""

    tenant = serializers.CharField()
    configured_size = serializers.IntegerField(help_text="Configured shard size. 0 means the whole ring.")
    size = serializers.IntegerField(
        help_text="Effective shard size, which is at least the replication factor. 0 means the whole ring."
    )
    members = serializers.ListField(child=serializers.CharField())
    read_only = serializers.ListField(
        child=serializers.CharField(),
        help_text="Ingesters that are excluded from all shards because they are read-only.",
    )
    reasons = serializers.ListField(
        child=serializers.CharField(), help_text="Explanation of how the shard's members were chosen."
    )


class OwnersResponse(serializers.Serializer):
    """The ingesters that currently receive the pushes of a series."""

    series = serializers.CharField(help_text="The label string whose hash determines the series' position on the ring.")
    token = serializers.IntegerField(help_text="0 to 2**32 - 1.")
    instances = serializers.ListField(
        child=serializers.CharField(), help_text="Ingesters that own the series, in ring order."
    )
    max_errors = serializers.IntegerField(help_text="Number of owners that can fail while a push still succeeds.")
    absent = serializers.ListField(
        child=serializers.CharField(), help_text="Owners that are unavailable. Pushes for them wait in their queues."
    )
    why_not = serializers.CharField(help_text="Why a push would be rejected now; empty if it would be accepted.")
    shard = ShardResponse()


class ActionResponse(serializers.Serializer):
    """Result of an action."""

    instance = serializers.CharField()
    outcome = serializers.ChoiceField(choices=sorted(outcome.value for outcome in GOOD))
    message = serializers.CharField()


class ReadOnlyResponse(ActionResponse):
    """Read-only state of an instance."""

    read_only = serializers.BooleanField()
    timestamp = serializers.IntegerField(
        help_text="When the instance became read-only, in Unix seconds. 0 if the instance is not read-only."
    )


class PreparedResponse(ActionResponse):
    """State of a prepared shutdown."""

    state = serializers.ChoiceField(choices=["set", "unset"])


class UnregisterResponse(ActionResponse):
    """Whether the ingester leaves the ring at its next stop."""

    unregister = serializers.BooleanField()
