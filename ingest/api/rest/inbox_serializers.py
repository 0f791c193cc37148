"""Serializers for the push inbox."""

from rest_framework import serializers

from ingest.api.rest.fields import CountField, WordsField
from ingest.api.rest.serializers import ShownResponse
from ingest.inbox.senders import Topic
from ingest.inbox.types import PushStatus

#: Default and maximum number of rows in a response.
DEFAULT_ROWS, MAX_ROWS = 100, 1000


class InboxQuery(serializers.Serializer):
    """Filter for rows."""

    verdict = WordsField(
        required=False,
        default="",
        allow_blank=True,
        help_text=f"Return only pushes with these statuses, separated by commas: {', '.join(PushStatus)}.",
    )
    trouble = serializers.BooleanField(required=False, default=False, help_text="Only rows with problems.")
    service_name = serializers.CharField(
        required=False, default="", allow_blank=True, help_text="Return only pushes of this service."
    )
    client = serializers.CharField(
        required=False, default="", allow_blank=True, help_text="Return only pushes from this client."
    )
    reason = serializers.CharField(
        required=False,
        default="",
        allow_blank=True,
        help_text="Return only rows with this rejection reason or warning.",
    )
    after = CountField(
        required=False, default=0, min_value=0, max_value=1 << 53, help_text="The cursor from a previous response."
    )
    limit = CountField(required=False, default=DEFAULT_ROWS, min_value=1, max_value=MAX_ROWS)

    def validate_verdict(self, value: str) -> frozenset[str]:
        """Parse the comma-separated statuses, and reject any unknown status."""
        words = frozenset(filter(None, value.split(",")))
        unknown = sorted(words - set(PushStatus))
        if unknown:
            raise serializers.ValidationError(f"{unknown[0][:100]!r} is none of {', '.join(PushStatus)}.")
        return words


class InboxRow(serializers.Serializer):
    """A group of profiles with the same source and outcome.

    `count` is the number of profiles in the group. All other sizes and counts describe only the latest profile.
    """

    sequence = serializers.IntegerField(help_text="Sequence number that increases whenever any row changes.")
    count = serializers.IntegerField(
        help_text="Number of profiles in this row. If a push was rejected unread, it counts as one profile."
    )
    first_ms = serializers.IntegerField()
    last_ms = serializers.IntegerField()
    verdict = serializers.ChoiceField(choices=[verdict.value for verdict in PushStatus])
    reason = serializers.CharField(allow_blank=True)
    message = serializers.CharField(allow_blank=True, help_text="The message that the sender received.")
    words = serializers.ListField(child=serializers.CharField(), help_text="Explanation.")
    suspects = serializers.ListField(
        child=serializers.CharField(), help_text="Warnings about data that looks suspicious."
    )
    dropped = serializers.DictField(child=serializers.IntegerField(), help_text="Counts of dropped data, by reason.")
    limit = serializers.CharField(allow_blank=True, help_text="The limit that was exceeded.")
    door = serializers.CharField(help_text="Endpoint that received the push.")
    client = serializers.CharField(allow_blank=True)
    version = serializers.CharField(allow_blank=True)
    user_agent = serializers.CharField(allow_blank=True)
    service_name = serializers.CharField(allow_blank=True)
    profile = serializers.CharField(allow_blank=True)
    labels = serializers.DictField(child=serializers.CharField())
    language = serializers.CharField(allow_blank=True)
    body_bytes = serializers.IntegerField(help_text="Size of the request as received; 0 when unknown.")
    raw_bytes = serializers.IntegerField(
        help_text="Size of the decompressed profile; 0 when it was rejected before decompression."
    )
    samples = serializers.IntegerField(help_text="Stored.")
    series = serializers.IntegerField(help_text="Stored.")
    skew_ms = serializers.IntegerField(
        allow_null=True,
        help_text=(
            "Milliseconds by which the profile's timestamp was behind the server's clock. Negative if the "
            "timestamp was ahead."
        ),
    )


class InboxResponse(ShownResponse):
    """Rows of the push inbox, most recently changed first."""

    rows = InboxRow(many=True)
    cursor = serializers.IntegerField(help_text="Pass this cursor as `after` to get only later changes.")
    enabled = serializers.BooleanField(help_text="Whether the inbox is enabled.")


class HourCountResponse(serializers.Serializer):
    """The number of profiles that had the same outcome in one hour."""

    hour_ms = serializers.IntegerField(help_text="Start of the hour.")
    verdict = serializers.ChoiceField(choices=[verdict.value for verdict in PushStatus])
    reason = serializers.CharField(allow_blank=True)
    limit = serializers.CharField(
        allow_blank=True, help_text="The tenant limit that corresponds to the reason, if any."
    )
    count = serializers.IntegerField()
    raw_bytes = serializers.IntegerField(help_text="Total decompressed size of these profiles.")


class HoursResponse(serializers.Serializer):
    """Outcomes of a tenant's profiles per hour, oldest first."""

    now_ms = serializers.IntegerField()
    since_ms = serializers.IntegerField(help_text="When counting began. A restart of Redis resets the counts.")
    counts = HourCountResponse(many=True)
    enabled = serializers.BooleanField(help_text="Whether the push inbox is enabled. These counts require the inbox.")


class InboxServiceResponse(serializers.Serializer):
    """A service, with the agent and version that push its profiles."""

    service_name = serializers.CharField()
    client = serializers.CharField(allow_blank=True)
    version = serializers.CharField(allow_blank=True)
    last_ms = serializers.IntegerField(help_text="Time of the service's last push.")
    text = serializers.CharField(help_text="What was observed.")


class InboxFindingResponse(serializers.Serializer):
    """A possible problem with the data of some services."""

    topic = serializers.ChoiceField(choices=[topic.value for topic in Topic])
    title = serializers.CharField()
    advice = serializers.CharField(help_text="How to fix the problem, if the behaviour is unintended.")
    services = InboxServiceResponse(many=True)


class InboxFindingsResponse(serializers.Serializer):
    """Findings, the most severe first."""

    findings = InboxFindingResponse(many=True)
    enabled = serializers.BooleanField(help_text="Whether the push inbox is enabled. This list requires the inbox.")
