"""kill -9 of one random process after another, faster than they can recover.

``PHLARE_CHAOS_SEED`` chooses another order.
"""

import os
import random
import time
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster
from tests.support.cluster.fault_runs import IS_LONG, QUICK, run_fault

pytestmark = [pytest.mark.integration, pytest.mark.alone, pytest.mark.timeout(3600), pytest.mark.release]

SEED = int(os.environ.get("PHLARE_CHAOS_SEED", "1"))
#: Each round kills every role once.
ROUNDS = 30 if IS_LONG else 2
VICTIMS = ("ingester-0", "ingester-1", "ingester-2", "web", "worker", "beat", "redis")


def test_no_push_is_lost_in_a_storm_of_kills(tmp_path: Path) -> None:
    cluster = Cluster(tmp_path / "data", environment=QUICK)
    cluster.start()
    rng = random.Random(SEED)

    def storm() -> None:
        for _ in range(ROUNDS):
            for victim in rng.sample(VICTIMS, len(VICTIMS)):
                time.sleep(rng.uniform(0.2, 1.0))
                cluster.kill(victim)

    try:
        run_fault(cluster, f"a storm of kills (seed {SEED})", storm, lambda: None, 0, ingesters=3)
    finally:
        cluster.kill_everything()
