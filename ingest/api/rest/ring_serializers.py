"""Serializers for the ring endpoints."""

from __future__ import annotations

from rest_framework import serializers

from ingest.administration.types import GOOD, QueueAction, RingAction
from ingest.api.rest.fields import CountField
from ingest.api.rest.health_serializers import VerdictResponse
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
        help_text='All labels of one series as it is stored: `process_cpu{service_name="web"}`.',
    )


class FlushQuery(serializers.Serializer):
    """Options of a flush."""

    wait = serializers.BooleanField(default=False, help_text="Respond only when the upload has finished or failed.")


class ForgetQuery(serializers.Serializer):
    """Options for removing an instance."""

    force = serializers.BooleanField(default=False, help_text="Also if the instance still sends heartbeats.")
    queue = serializers.ChoiceField(
        choices=[queue_action.value for queue_action in QueueAction],
        default=QueueAction.REROUTE.value,
        help_text="What to do with the pushes in its queue.",
    )


class ForecastQuery(serializers.Serializer):
    """The action to predict."""

    action = serializers.ChoiceField(choices=[RingAction.SET_READ_ONLY.value, RingAction.SHUTDOWN.value])


class UnregisterQuery(serializers.Serializer):
    """Whether the ingester leaves the ring at its next stop."""

    value = serializers.BooleanField(help_text="Whether the ingester leaves the ring when it stops.")


class InstanceResponse(serializers.Serializer):
    """One instance of the ring."""

    id = serializers.CharField()
    addr = serializers.CharField(help_text="Address it registered with.")
    queue_redis = serializers.CharField(help_text="Name of the Redis with its queue of pushes; `main` has the ring.")
    zone = serializers.CharField()
    state = serializers.CharField(help_text="PENDING, JOINING, ACTIVE or LEAVING, as registered.")
    shown_state = serializers.CharField(help_text="The same, or UNHEALTHY without a recent heartbeat.")
    healthy = serializers.BooleanField(help_text="Whether its heartbeat is recent.")
    writable = serializers.BooleanField(help_text="Whether it takes pushes now.")
    readable = serializers.BooleanField(help_text="Whether it serves queries now.")
    registered_at = serializers.FloatField(allow_null=True, help_text="Seconds since the epoch; null = unknown.")
    versions = serializers.ListField(
        child=serializers.ListField(), help_text="Pairs of a protocol's name and its version."
    )
    read_only = serializers.BooleanField()
    read_only_updated_at = serializers.FloatField(allow_null=True, help_text="Seconds since the epoch; null = never.")
    tokens = serializers.IntegerField(help_text="How many.")
    token_list = serializers.ListField(child=serializers.IntegerField(), required=False)
    ownership = serializers.FloatField(help_text="Share of its zone's ring, 0 to 1.")
    heartbeat_age_seconds = serializers.FloatField()
    queue_depth = serializers.IntegerField(allow_null=True, help_text="Push messages in its queue; null = unknown.")
    read_queue_depth = serializers.IntegerField(allow_null=True, help_text="Queries in its queue; null = unknown.")
    oldest_message_seconds = serializers.FloatField(
        allow_null=True, help_text="Age of the oldest push in its queue; null if it is empty."
    )
    status = serializers.DictField(help_text="Latest status reported by the ingester, e.g. `why_not_ready`.")


class RingResponse(serializers.Serializer):
    """The ring."""

    name = serializers.CharField()
    replication_factor = serializers.IntegerField()
    zone_awareness_enabled = serializers.BooleanField()
    heartbeat_timeout_seconds = serializers.FloatField()
    now = serializers.FloatField(help_text="Seconds since the epoch, by the clock of the store.")
    revision = serializers.IntegerField(help_text="Grows with each change of the ring.")
    stale_seconds = serializers.FloatField(help_text="Above 0: for how long the store could not be read.")
    zones = serializers.ListField(child=serializers.CharField())
    tokens = serializers.IntegerField(help_text="Of all instances.")
    by_state = serializers.DictField(child=serializers.IntegerField(), help_text="Instances by `shown_state`.")
    healthy_count = serializers.IntegerField()
    ownership_spread = serializers.FloatField(
        help_text="Largest difference of a share from the mean of its zone, as a part of that mean."
    )
    writable_share = serializers.FloatField(help_text="Part of the series that can be pushed now, 0 to 1.")
    readable = serializers.BooleanField(help_text="Whether a query finds every acknowledged profile.")
    instances = InstanceResponse(many=True)
    shut_down = serializers.ListField(
        child=serializers.CharField(),
        help_text="Ingesters that have left the ring and can be restarted.",
    )
    verdict = VerdictResponse()
    problems = serializers.ListField(
        child=serializers.CharField(), help_text="The problems of the health status, if any."
    )
    notices = serializers.ListField(child=serializers.CharField())


class ChangeResponse(serializers.Serializer):
    """One change of the ring."""

    at_ms = serializers.IntegerField(help_text="By the clock of the store.")
    instance_id = serializers.CharField()
    before = serializers.CharField(allow_blank=True, help_text="State, UNHEALTHY, or empty if there was no entry.")
    after = serializers.CharField(allow_blank=True, help_text="State, UNHEALTHY, or empty if the entry was deleted.")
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
    configured_size = serializers.IntegerField(help_text="0 is the whole ring.")
    size = serializers.IntegerField(help_text="Effective size: at least the replication factor; 0 is the whole ring.")
    members = serializers.ListField(child=serializers.CharField())
    read_only = serializers.ListField(
        child=serializers.CharField(), help_text="Not part of any shard because they are read-only."
    )
    reasons = serializers.ListField(child=serializers.CharField(), help_text="Explanation of the choice.")


class OwnersResponse(serializers.Serializer):
    """The ingesters that currently receive the pushes of a series."""

    series = serializers.CharField(help_text="The labels as they are hashed.")
    token = serializers.IntegerField(help_text="0 to 2**32 - 1.")
    instances = serializers.ListField(child=serializers.CharField(), help_text="In the order of the ring.")
    max_errors = serializers.IntegerField(help_text="How many of them can fail.")
    absent = serializers.ListField(
        child=serializers.CharField(), help_text="Owners that are unavailable: the data waits in their queues."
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
    timestamp = serializers.IntegerField(help_text="Unix seconds since when it is read-only; 0 while it is not.")


class PreparedResponse(ActionResponse):
    """State of a prepared shutdown."""

    state = serializers.ChoiceField(choices=["set", "unset"])


class UnregisterResponse(ActionResponse):
    """Whether the ingester leaves the ring at its next stop."""

    unregister = serializers.BooleanField()
