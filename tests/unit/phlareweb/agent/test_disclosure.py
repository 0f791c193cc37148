"""The manual lists all that is sent. The integration tests also check the labels of their real uploads."""

import re

from phlareweb.agent.schemas import NEVER_UPLOADED
from tests.support.clients.disclosure import disclosed_names, profiler_source


def test_every_profile_type_is_listed_in_what_it_sends():
    names = {*re.findall(r'(?:ProfileSchema\(\s*|[A-Z]\._replace\(name=)"(\w+)"', profiler_source())}

    assert names >= {"process_cpu", "call_durations", "memory_limit"}
    assert names - disclosed_names() == {schema.name for schema in NEVER_UPLOADED}
