"""The findings as ``phlare findings`` and MCP print them."""

from phlareweb.common.text.service_lines import finding_lines

FINDING = {"kind": "rise", "service": "shop", "text": "shop got slower.", "advice": "", "since_ms": 60_000}
SHOWN = FINDING | {"is_aside": False, "is_silenced": False}


def lines(findings, service="", judged_ms=1, unknown=()):
    document = {"findings": findings, "incidents": [], "waiting": [], "judged_ms": judged_ms, "unknown": unknown}
    return list(finding_lines(document, service))


def test_muted_findings_are_only_counted_and_other_services_are_left_out():
    findings = [SHOWN, SHOWN | {"is_silenced": True}, SHOWN | {"service": "mail", "text": "mail fails."}]
    assert lines(findings, "shop") == [
        "rise (since 1970-01-01 00:01:00 UTC): shop got slower.",
        "1 finding silenced or dismissed.",
    ]


def test_the_time_of_the_latest_death_is_not_shown_as_a_start():
    assert lines([SHOWN | {"kind": "death"}])[0].startswith("death (last at 1970-01-01 00:01:00 UTC):")


def test_no_findings_are_good_news_only_after_a_complete_analysis():
    assert lines([]) == ["Nothing needs attention."]
    assert "not all profiles" in lines([], judged_ms=None)[0]
    assert lines([], unknown=["The bucket is down."])[0] == "The bucket is down."
