"""The checks read ranges of a fixed length, so a tenant's limit on the range of its queries must not stop them."""

from dataclasses import replace

import pytest

from ingest.clock import unix_ms
from ingest.insights.findings.scope import CheckResult, CheckScope
from ingest.insights.findings.usage import check_usage
from ingest.jobs import checks
from ingest.profiles.limits import Limits
from ingest.querier.types import QueryRejectedError
from phlareweb.common.time_units import MS_PER_HOUR, NS_PER_HOUR
from tests.support.querying.memory_sources import MemorySources
from tests.support.singletons import override
from tests.support.site.fakes import default_settings

TENANT = "anonymous"


@pytest.mark.django_db
def test_the_check_of_usage_reads_more_than_a_user_may() -> None:
    now_ms = unix_ms()
    querier = MemorySources().querier(Limits(max_query_length_ns=NS_PER_HOUR), now_ms)
    with pytest.raises(QueryRejectedError, match="max_query_length"):
        querier.profile_types((TENANT,), now_ms - 2 * MS_PER_HOUR, now_ms)

    with override(querier=querier, tenant_settings=default_settings()):
        sources = replace(checks._sources(TENANT), last_pushes_ms=dict)
        result = check_usage(CheckScope(sources, now_ms), CheckResult())

    assert result.findings == ()
