"""Repairs rule states that were saved while the clock was ahead."""

from msgspec.structs import replace

from ingest.alerting.rules.alerts import Alert
from ingest.alerting.rules.evaluation import States


def rewound(states: States, last_ms: int) -> States:
    """Return the states with every time after ``last_ms``, the latest evaluation timestamp, moved back to it.

    The rules are then due again. A firing alert stays firing, and its notifications are not repeated.
    """
    return {
        key: replace(
            state,
            until_ms=min(state.until_ms, last_ms - 1),
            alerts=tuple(_rewound(alert, last_ms) for alert in state.alerts),
        )
        for key, state in states.items()
    }


def _rewound(alert: Alert, last_ms: int) -> Alert:
    return replace(
        alert,
        active_ms=min(alert.active_ms, last_ms),
        fired_ms=min(alert.fired_ms, last_ms),
        absent_ms=min(alert.absent_ms, last_ms),
        resolved_ms=min(alert.resolved_ms, last_ms),
        told={
            receiver: replace(
                notification, fired_ms=min(notification.fired_ms, last_ms), at_ms=min(notification.at_ms, last_ms)
            )
            for receiver, notification in alert.told.items()
        },
    )
