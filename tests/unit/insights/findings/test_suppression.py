"""A suppressed change stays listed for a day, unless it is reported after all."""

from ingest.insights.findings.suppression import SuppressedChange, merge_suppressed
from phlareweb.common.time_units import MS_PER_DAY, MS_PER_HOUR, MS_PER_MINUTE


def change(rule: str, subject: str = "cart", service: str = "shop") -> SuppressedChange:
    return SuppressedChange(service=service, subject=subject, text="", rules=(rule,), since_ms=0)


def test_a_change_collects_its_rules_until_it_ends_or_is_reported() -> None:
    stored: tuple[SuppressedChange, ...] = ()
    for minute, rule in enumerate(("BURST", "DEPLOYED", "DEPLOYED", "RESUMING")):
        stored = merge_suppressed(stored, [change(rule)], (), minute * MS_PER_MINUTE)

    assert [(one.rules, one.last_ms) for one in stored] == [(("DEPLOYED", "RESUMING"), 3 * MS_PER_MINUTE)]
    assert merge_suppressed(stored, [], {"cart"}, 4 * MS_PER_MINUTE) == ()
    assert merge_suppressed(stored, [], {"cart"}, MS_PER_HOUR) == stored
    assert merge_suppressed(stored, [], (), MS_PER_DAY + MS_PER_HOUR) == ()


def test_a_noisy_service_does_not_displace_the_others() -> None:
    stored = merge_suppressed((), [change("LULL", service="blog")], (), 0)

    stored = merge_suppressed(stored, [change("LULL", str(number)) for number in range(500)], (), MS_PER_HOUR)

    assert [one.service for one in stored] == ["shop"] * 10 + ["blog"]
