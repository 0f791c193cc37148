"""A step of the clock does not count as time that a block has waited for its deletion."""

from ingest.maintenance.retention.service import Retention
from tests.support.catalogue.retention import DAY_NS, DELAY_NS, GRACE_NS, HELD_NS, Clocked, Scene, meta


def test_a_clock_that_jumps_ahead_deletes_nothing(scene: Scene) -> None:
    error_ns = 0

    def wall_ns() -> int:
        return scene.now_ns + error_ns

    retention = Retention(
        Clocked(wall_ns), scene.bucket, HELD_NS, DELAY_NS, wall_ns, GRACE_NS, uptime_ns=lambda: scene.now_ns
    )
    scene.set_period("ours", 7 * DAY_NS)
    young, expired = scene.upload(meta(1, 1)), scene.upload(meta(2, 8))
    for days in (0, 365, 730, 0):
        error_ns = days * DAY_NS
        assert retention.round(10**10).deleted == 0
    assert scene.states() == {young.ulid: "kept", expired.ulid: "marked"}
    scene.now_ns += DELAY_NS
    retention.round(10**10)
    assert scene.states() == {young.ulid: "kept", expired.ulid: "gone"}
