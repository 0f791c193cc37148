"""Serializers for the health status."""

from rest_framework import serializers

from ingest.operations.health_status import HealthState

_EXTENTS = ["all", "some", "none"]


class CauseResponse(serializers.Serializer):
    """One problem."""

    kind = serializers.CharField()
    text = serializers.CharField(help_text="Description of the problem: what it is and what it affects.")
    advice = serializers.CharField(help_text="Recommended action, including a command to run or a page to open.")
    ingesters = serializers.ListField(child=serializers.CharField(), help_text="The affected ingesters.")
    passes = serializers.BooleanField(
        help_text="Whether the condition is expected to clear without intervention, as during start-up."
    )


class VerdictResponse(serializers.Serializer):
    """State of pushes and queries, with the causes of problems."""

    state = serializers.ChoiceField(
        choices=[state.value for state in HealthState],
        help_text=(
            "`down`: all pushes or all queries fail; `degraded`: a component is unavailable; `starting`: "
            "components are still starting."
        ),
    )
    pushes = serializers.ChoiceField(choices=_EXTENTS, help_text="Which pushes are accepted.")
    queries = serializers.ChoiceField(choices=_EXTENTS, help_text="Which queries succeed.")
    title = serializers.CharField(help_text="Short title of the health state.")
    summary = serializers.CharField()
    causes = CauseResponse(many=True)
    since_ms = serializers.IntegerField(
        allow_null=True, help_text="Unix time at which this state began; null if healthy or unknown."
    )
    lines = serializers.ListField(child=serializers.CharField(), help_text="A human-readable summary.")


class ForecastResponse(VerdictResponse):
    """State of pushes and queries after an action."""

    loss = serializers.CharField(allow_blank=True, help_text="A warning if the action may lose acknowledged data.")
