"""A Prometheus that stores its scrapes and remote-writes them returns the same results as this server."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cluster.cluster import Cluster, free_port
from tests.support.promql.parity import Pair, difference
from tests.support.promql.prometheus_servers import PROMETHEUS, Api, Shop, prometheus, remote_read_prometheus
from tests.support.waiting import wait_for

pytestmark = [
    pytest.mark.integration,
    pytest.mark.skipif(PROMETHEUS is None, reason="no prometheus 2 on this machine; PHLARE_PROMETHEUS may name one"),
]

#: How far the samples extend past the evaluation time: further than any negative offset looks ahead.
AHEAD_SECONDS = 3
#: Ranges and offsets are shorter than the history, and no series starts within them. Subqueries evaluate at whole
#: seconds. With the offset FREE, no sample falls on the start of their ranges either.
EXPRESSIONS = """
up
shop_stock[10s]
shop_stock[10s:3s]
rate(shop_orders_total[10s] offset FREE)[10s:3s]
-shop_stock
shop_stock offset 5s
shop_stock offset -2s
shop_stock @ start()
sum(shop_stock @ end())
rate(shop_orders_total[10s] @ end() offset 1s)
rate(shop_orders_total[10s])
increase(shop_orders_total[10s])
irate(shop_orders_total[10s] offset -2s)
idelta(shop_stock[10s])
delta(shop_stock[10s])
deriv(shop_stock[10s])
predict_linear(shop_stock[10s], 60)
holt_winters(shop_stock[10s], 0.5, 0.3)
resets(shop_orders_total[40s])
changes(up[40s])
avg_over_time(shop_stock[10s])
stddev_over_time(shop_stock[10s])
quantile_over_time(0.3, shop_stock[10s])
last_over_time({job="kiosk", __name__!~".*_created"}[10s])
absent_over_time(shop_stock{job="nobody", goods=~"b.*"}[10s])
absent(shop_stock{job="nobody"})
max_over_time(rate(shop_orders_total[8s] offset FREE)[10s:3s] offset 1s)
avg_over_time((shop_stock > 2)[10s:1s])
sum by (job) (rate(shop_orders_total[10s]))
sum without (goods, paid) (rate(shop_orders_total[10s]))
quantile by (job) (0.9, shop_stock)
stdvar by (job) (shop_stock)
count_values without (goods) ("value", shop_stock)
topk by (job) (2, shop_orders_total{paid="yes"})
bottomk(3, shop_orders_total{job="kiosk", paid="yes"})
count by (__name__) ({job="kiosk"})
histogram_quantile(0.9, sum by (le, job) (rate(shop_wait_seconds_bucket[10s])))
histogram_quantile(0.5, shop_wait_seconds_bucket)
histogram_quantile(0.95, sum by (le, handler) (prometheus_http_request_duration_seconds_bucket))
rate(shop_parcel_bytes_sum[10s]) / rate(shop_parcel_bytes_count[10s])
shop_orders_total / on (job, instance, goods) group_left shop_stock
shop_stock * on (job, instance, goods) group_right () shop_orders_total
shop_orders_total{paid="yes"} - ignoring (paid) shop_orders_total{paid="no"}
up or shop_orders_total / on () group_right nothing
shop_stock > bool 5
5 < shop_stock
shop_stock >= on (job, instance, goods) (shop_stock offset 3s)
shop_stock and on (job) up == 1
shop_stock unless shop_stock > 5
up or shop_stock
shop_stock atan2 on (job, instance, goods) shop_orders_total{paid="yes"}
-shop_stock ^ 2 % 7
label_replace(up, "port", "$port-$2", "instance", "([^:]+):(?P<port>.+)")
label_join(shop_stock, "what", "-", "job", "nothing", "goods")
sort_desc(shop_orders_total{job="kiosk", paid="yes"})
time() - timestamp(shop_stock)
day_of_week(process_start_time_seconds)
minute()
days_in_month(vector(951782400))
scalar(up{job="prometheus"}) + 1
clamp(round(shop_stock, 0.3), 1, 6)
prometheus_build_info
sum by (__name__) ({job="prometheus", __name__=~"go_.*_total"})
""".strip().splitlines()
#: Requests that pages send to fill selection lists.
LISTS = ("series", "labels", "label/__name__/values", "label/goods/values")


@pytest.fixture(scope="module")
def pair(shared_cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Pair]:
    """One exporter restarts between two scrapes, and the other is down for a while."""
    address = f"http://127.0.0.1:{shared_cluster.port}"
    ours, ports = Api(f"{address}/prometheus"), {"bakery": free_port(), "kiosk": free_port()}
    folder = tmp_path_factory.mktemp("prometheus")
    with (
        closing(Shop(ports["bakery"])) as bakery,
        closing(Shop(ports["kiosk"])) as kiosk,
        prometheus(folder, ports, f"{address}/api/v1/push") as theirs,
    ):

        def have_scraped(times: int) -> bool:
            return theirs.value("min(count_over_time(up[5m])) * (count(up) == bool 3)") >= times

        wait_for(lambda: have_scraped(12), "some scrapes complete")
        bakery.close()
        kiosk.close()
        kiosk.start()
        wait_for(lambda: theirs.value('up{job="bakery"} == bool 0') == 1, "a scrape of the bakery fails")
        bakery.start()
        wait_for(lambda: have_scraped(29), "more scrapes complete")
        timestamp = _timestamp(theirs)
        arrived = f'count(timestamp(up{{job=~"prometheus|bakery|kiosk"}}) > {timestamp + AHEAD_SECONDS})'
        wait_for(lambda: ours.value(arrived) == 3, "the samples have arrived")
        yield Pair(theirs, ours, timestamp)


def _timestamp(theirs: Api) -> float:
    """Return an evaluation time with later samples available, and no sample a whole number of seconds away.

    Prometheus versions differ in whether a range includes a sample at its exact start.
    """
    _, body = theirs.ask("query", {"query": "up[5m]"})
    times_ms = [[round(1000 * time) for time, _ in line["values"]] for line in body["data"]["result"]]
    taken = {time_ms % 1000 for line in times_ms for time_ms in line}
    free_ms = next(one for one in range(1, 1000) if one not in taken)
    return min(line[-1] for line in times_ms) // 1000 - 1 - AHEAD_SECONDS + free_ms / 1000


def test_instant_and_range_queries_match_prometheus(pair: Pair) -> None:
    found: dict[str, str | None] = {}
    free = f"{1000 - round(1000 * pair.timestamp) % 1000}ms"
    for expression in (line.replace("FREE", free) for line in EXPRESSIONS):
        # The order of groups, as in ``topk by``, depends on which target happened to be scraped first.
        is_ordered = expression.startswith(("sort", "topk(", "bottomk("))
        at = {"query": expression, "time": pair.timestamp}
        found[expression] = difference(pair, "query", at, are_ordered=is_ordered)
        if not expression.endswith("]"):
            over_time = {"query": expression, "start": pair.timestamp - 8, "end": pair.timestamp, "step": 2}
            found[f"{expression} over time"] = difference(pair, "query_range", over_time)
    assert len(found) > 100
    assert {name: what for name, what in found.items() if what} == {}


def test_another_prometheus_can_remote_read_the_samples(pair: Pair, tmp_path: Path) -> None:
    with remote_read_prometheus(tmp_path, f"{pair.ours.url}/api/v1/read") as reader:
        beside = Pair(pair.theirs, reader, pair.timestamp)
        for expression in ('{job=~"k.*|bakery"}[40s]', "rate(shop_orders_total[10s])", 'up{job!="kiosk"}'):
            assert difference(beside, "query", {"query": expression, "time": pair.timestamp}) is None


def test_series_and_label_listings_match_prometheus(pair: Pair) -> None:
    parameters = {"match[]": ['{job="kiosk"}', "shop_stock"], "start": pair.timestamp - 5, "end": pair.timestamp}
    for address in LISTS:
        theirs, ours = (one.ask(address, parameters)[1]["data"] for one in (pair.theirs, pair.ours))
        if address == "series":
            theirs, ours = (sorted(map(sorted, map(dict.items, one))) for one in (theirs, ours))
        assert theirs == ours != [], address
