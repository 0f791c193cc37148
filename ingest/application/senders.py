"""Lists the senders of a tenant's profiles, and checks whether the profiles show any activity."""

from collections import defaultdict
from collections.abc import Collection, Mapping

from ingest.inbox.agents import waits
from ingest.inbox.senders import RECENT_MS, Sender, Work, notes_on, senders_of, shared_series_note
from ingest.profiles.flamegraph.flamegraph import top_functions
from ingest.profiles.labels.labels import LABEL_SERVICE_NAME
from ingest.profiles.labels.selector import Matcher
from ingest.querier.observations import INSTANCE_LABELS
from ingest.querier.shared_series import shared_series
from ingest.querier.types import QueryRejectedError, Selection, UnavailableError
from ingest.wiring import processes
from ingest.wiring.inbox import get_inbox

#: Maximum number of services without CPU time for which wall time is analysed. Each service costs one query.
MAX_WITHOUT_CPU = 10


def noted_senders(tenant: str, now_ms: int) -> list[Sender]:
    """Return the clients that push profiles, most recent first, each with notes on possible problems.

    Raises UnavailableError if Redis is unavailable.
    """
    senders = senders_of(get_inbox().rows(tenant))
    try:
        work = _work(tenant, {sender.service_name for sender in senders}, now_ms)
        shared = shared_series(processes.get_querier(), tenant, now_ms - RECENT_MS, now_ms)
    except QueryRejectedError, UnavailableError:
        work, shared = {}, {}  # the remaining notes do not depend on these queries
    seen: set[str] = set()
    for sender in senders:
        service = sender.service_name
        sender.notes += notes_on(sender, work.get(service), service not in seen, now_ms)
        if service in shared and service not in seen:
            knows_host = not shared[service].isdisjoint(INSTANCE_LABELS)
            missing = ("pid", "the process id") if knows_host else ("instance", "the host name and process id")
            sender.notes.append(shared_series_note(*missing))
        seen.add(service)
    return senders


def _work(tenant: str, services: Collection[str], now_ms: int) -> Mapping[str, Work]:
    """Return each service's recent activity, measured in CPU time, or in wall time if it has no CPU profiles.

    The result is empty if any query result is incomplete.
    """
    querier = processes.get_querier()
    types = querier.profile_types((tenant,), now_ms - RECENT_MS, now_ms)
    release_label = processes.get_limits(tenant).release_label
    group_by = (LABEL_SERVICE_NAME, release_label) if release_label else (LABEL_SERVICE_NAME,)
    sources, times_ns, released = [types.sources], dict[str, float](), set[str]()
    for kind in [profile_type for profile_type in types.value if profile_type.is_cpu_time]:
        # A point covers the step before it, so a single point covers the whole range.
        point = Selection((tenant,), (), kind, now_ms, now_ms)
        sums = querier.select_series(point, RECENT_MS, group_by, None, average=False)
        sources.append(sums.sources)
        of_kind = defaultdict[str, float](float)
        for line in sums.value:
            labels = dict(line.labels)
            service = labels.get(LABEL_SERVICE_NAME, "")
            of_kind[service] += sum(line.values)
            if labels.get(release_label):
                released.add(service)
        # Use the maximum, because two profilers may have measured the same work.
        times_ns |= {service: max(time_ns, times_ns.get(service, 0)) for service, time_ns in of_kind.items()}
    found = {
        service: Work(time_ns, missing_label="" if service in released else release_label)
        for service, time_ns in times_ns.items()
    }
    without_cpu = sorted(set(services) - found.keys())[:MAX_WITHOUT_CPU]
    for kind in [
        profile_type
        for profile_type in types.value
        if (profile_type.sample_type, profile_type.sample_unit) == ("wall", "nanoseconds")
    ]:
        for service in without_cpu:
            matchers = (Matcher(LABEL_SERVICE_NAME, "=", service),)
            stacks = querier.merge_by_name(Selection((tenant,), matchers, kind, now_ms - RECENT_MS, now_ms), None)
            sources.append(stacks.sources)
            if times := top_functions(stacks.value):
                waiting_ns = sum(own for name, own, _ in times if waits(name))
                found[service] = Work(sum(own for _, own, _ in times), waiting_ns)
    return found if all(source.complete for source in sources) else {}
