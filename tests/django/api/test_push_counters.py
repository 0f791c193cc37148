"""The server's own metrics count each profile of a push."""

from ingest.api.metrics import observe_push
from ingest.distributor.types import ItemResult, Outcome, PushResult
from ingest.profiles.pprof.language import Language
from ingest.profiles.reasons import Reason
from ingest.profiles.suspects import Suspect
from tests.support.site.counters import counted

TENANT = "counted-profiles"


def test_equal_and_different_outcomes_of_one_push_are_all_counted():
    stored = ItemResult(0, 0, Outcome.STORED, time_ns=1, language=Language.PYTHON)
    late = stored._replace(suspects=(Suspect.CLOCK_SKEW,))
    rejected = ItemResult(0, 0, Outcome.REJECTED, Reason.BAD_GZIP)

    observe_push(TENANT, PushResult("id", (stored, late, rejected, stored, late, stored)))

    assert counted("phlare_pushed_profiles_total", tenant=TENANT, outcome="stored") == 5
    assert counted("phlare_pushed_profiles_total", tenant=TENANT, outcome="rejected") == 1
    assert counted("phlare_pushed_languages_total", tenant=TENANT, language="python") == 5
    assert counted("phlare_pushed_languages_total", tenant=TENANT, language="unknown") == 0
    assert counted("phlare_suspect_profiles_total", tenant=TENANT, reason="clock_skew") == 2
