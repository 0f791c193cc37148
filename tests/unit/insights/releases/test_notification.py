"""A webhook is notified once of each new release, and only when there is a result."""

from dataclasses import dataclass, field, replace

import pytest

from ingest.insights.releases.analysis.comparison import ChangeKind, Comparison, ComparisonVerdict, FunctionChange
from ingest.insights.releases.detection import Release
from ingest.insights.releases.notification import LOOK_BACK_MS, WARM_UP_MS, Message, ReleaseWatch
from ingest.insights.releases.verdicts import ReleaseVerdict, ReleaseVerdicts
from ingest.profiles.comparison_side import SideSize
from ingest.querier.types import QueryResult, Selection, SourceReport, TimeSeries
from ingest.text.chat_text import escape_for
from phlareweb.common.profiles.profile_type import ProfileType

NOW_MS = 1_800_000_000_000
CPU = ProfileType("process_cpu", "cpu", "nanoseconds", "cpu", "nanoseconds")
HEAP = ProfileType("memory", "inuse_space", "bytes", "space", "bytes")
SLOWER = Comparison(
    SideSize(9, 90),
    SideSize(9, 99),
    ComparisonVerdict.SLOWER,
    (FunctionChange("tax", ChangeKind.NEW, 0.0, 0.44, ("price",), True, True),),
)
RELEASE = Release("shop", "1.5", NOW_MS - WARM_UP_MS, "1.4")


@dataclass
class Scene:
    """A server with one release, and a chat."""

    verdict: Comparison = SLOWER
    release: Release = RELEASE
    stored: ReleaseVerdict | None = None
    is_reachable: bool = True
    last_seen_ms: dict[str, int] = field(default_factory=dict)
    compared: list[tuple[Selection, Selection]] = field(default_factory=list)
    messages: list[Message] = field(default_factory=list)
    notified: set[tuple[str, Release]] = field(default_factory=set)

    def profile_types(self, tenants, start_ms, end_ms):
        return QueryResult((HEAP, CPU), SourceReport(), 0)

    def of(self, sel, label):
        assert (sel.profile_type, sel.end_ms - sel.start_ms, label) == (CPU, LOOK_BACK_MS, "version")
        return QueryResult((self.release,), SourceReport(), 0)

    def compare(self, left, right, smallest_change):
        self.compared.append((left, right))
        return QueryResult(self.verdict, SourceReport(), 0)

    def select_series(self, sel, step_ms, group_by, limit, average):
        lines = [
            TimeSeries((("service_name", "shop"), ("version", value)), [at], [1.0])
            for value, at in self.last_seen_ms.items()
        ]
        return QueryResult(tuple(lines), SourceReport(), 0)

    def is_sent(self, tenant, release):
        return (tenant, release) in self.notified

    def try_lease(self, tenant, release):
        return True

    def reads_all_of(self, sel):
        return True

    def count(self, sel):
        return QueryResult(100, SourceReport(), 100)

    def count_deletions(self, sel):
        return 0

    def get(self, before, after):
        return self.stored

    def put(self, before, after, verdict):
        self.stored = verdict

    def record_sent(self, tenant, release):
        self.notified.add((tenant, release))

    def send(self, message: Message) -> bool:
        self.messages.append(message)
        return self.is_reachable

    def check(self) -> None:
        verdicts = ReleaseVerdicts(self, self, self, lambda: NOW_MS)
        ReleaseWatch(self, verdicts, self, self, self.send, escape_for(""), lambda: NOW_MS).check("team-a", "version")


def test_release_is_compared_with_its_predecessor_and_notified_once() -> None:
    scene = Scene()
    scene.check()
    scene.check()
    (message,) = scene.messages
    assert "tax" in message["text"]
    assert "1.5" in message["text"]
    assert (message["tenant"], message["verdict"], message["findings"][0]["points"]) == ("team-a", "slower", 44.0)
    ((before, after),) = scene.compared
    assert [{one.name: one.value for one in side.matchers} for side in (before, after)] == [
        {"service_name": "shop", "version": "1.4"},
        {"service_name": "shop", "version": "1.5"},
    ]


def test_names_in_a_message_neither_notify_nor_link_and_stay_as_they_are_for_programs() -> None:
    finding = FunctionChange("<!here>", ChangeKind.NEW, 0.0, 0.44, ("@all", "x"), True, True)
    scene = Scene(replace(SLOWER, findings=(finding,)), Release("[x](http://a)", "1.5", RELEASE.first_seen_ms, "1.4"))
    scene.check()
    (message,) = scene.messages
    assert message["text"] == (
        "`[x](http:\u2060//a)` 1.5, compared with 1.4: `<\u2060!here>` is new: 44 % of CPU, called from `@\u2060all`."
    )
    assert (message["service_name"], message["findings"][0]["function"]) == ("[x](http://a)", "<!here>")


@pytest.mark.parametrize(
    "scene",
    [
        Scene(verdict=Comparison(SideSize(1, 1), SideSize(1, 1), ComparisonVerdict.UNSURE)),
        Scene(release=Release("shop", "1.5", NOW_MS - WARM_UP_MS + 1, "1.4")),
    ],
    ids=["too little to compare", "still warming up"],
)
def test_no_notification_is_sent_before_there_is_a_result(scene: Scene) -> None:
    scene.check()
    assert (scene.messages, scene.notified) == ([], set())


def test_an_undelivered_message_is_retried() -> None:
    scene = Scene(is_reachable=False)
    scene.check()
    scene.is_reachable = True
    scene.check()
    scene.check()
    assert (len(scene.messages), len(scene.compared)) == (2, 1)


def test_a_message_about_a_release_that_was_rolled_back_says_so() -> None:
    scene = Scene(last_seen_ms={"1.5": RELEASE.first_seen_ms + 60_000, "1.4": NOW_MS})
    scene.check()
    assert scene.messages[0]["text"].startswith("shop 1.5 (no longer running), compared with 1.4")
