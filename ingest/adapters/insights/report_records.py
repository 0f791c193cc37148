"""Records which weekly reports were sent. Uses the database, because Redis may lose its data in a restart."""

from ingest.adapters.db.database import database
from ingest.models import WeeklyReportRecord
from ingest.querier.types import UnavailableError
from phlareweb.common.time_units import MS_PER_DAY


class OrmLedger:
    """See :class:`ingest.insights.reports.weekly.Ledger`."""

    def claim(self, tenant: str, week_end_ms: int, now_ms: int, until_ms: int) -> bool:
        """Claim the right to send a week's report. The conditional update succeeds for only one worker."""
        with database(UnavailableError):
            row, _ = WeeklyReportRecord.objects.get_or_create(tenant=tenant)
            if max(row.told_until_ms, row.claimed_until_ms) > until_ms + MS_PER_DAY:  # the clock has been set back
                WeeklyReportRecord.objects.filter(tenant=tenant).update(told_until_ms=week_end_ms, claimed_until_ms=0)
            if row.told_until_ms >= week_end_ms:  # the common case needs no write
                return False
            free = WeeklyReportRecord.objects.filter(
                tenant=tenant, told_until_ms__lt=week_end_ms, claimed_until_ms__lte=now_ms
            )
            return bool(free.update(claimed_until_ms=until_ms))

    def settle(self, tenant: str, week_end_ms: int) -> None:
        """Record that the week's report was sent."""
        with database(UnavailableError):
            earlier = WeeklyReportRecord.objects.filter(tenant=tenant, told_until_ms__lt=week_end_ms)
            earlier.update(told_until_ms=week_end_ms, claimed_until_ms=0)
