"""The non-query requests of Grafana, mimirtool and Prometheus' own UI, against a real server with stored metrics."""

import gzip
import json
import time
from typing import Any
from urllib.parse import quote, urlencode

import pytest
import yaml

from tests.support.cluster.cluster import Cluster
from tests.support.writing.remote_write import series, snappy

pytestmark = pytest.mark.integration

JOB = "asked-by-tools"


@pytest.fixture(scope="module")
def stocked(shared_cluster: Cluster) -> Cluster:
    """Three series of one metric and one of another, with a sample each."""
    now_ms = int(time.time() * 1000)
    sent = [{"__name__": "tool_calls_total", "job": JOB, "pod": f"p{number}"} for number in range(3)]
    sent.append({"__name__": "tool_heat", "job": JOB, "http.route": "/a"})
    body = snappy(b"".join(series(labels, [(now_ms, 1.0)]) for labels in sent))
    assert shared_cluster.request("POST", "/api/v1/push", body)[0] == 200
    return shared_cluster


def call_api(cluster: Cluster, address: str, **parameters: object) -> Any:
    path = f"/prometheus/api/v1/{address}?{urlencode(parameters, doseq=True)}"
    status, body, _ = cluster.request("GET", path)
    assert status == 200, body
    return json.loads(body)


SELECTOR = f'{{job="{JOB}"}}'


@pytest.mark.parametrize(
    ("address", "parameters", "whole"),
    [
        ("series", {"match[]": SELECTOR}, 4),
        ("labels", {"match[]": SELECTOR}, 4),
        ("label/pod/values", {"match[]": SELECTOR}, 3),
        ("label/U__http_2e_route/values", {"match[]": SELECTOR}, 1),
        ("query", {"query": SELECTOR}, 4),
        ("query_range", {"query": SELECTOR}, 4),
    ],
)
def test_a_limit_truncates_the_result_with_a_warning(
    stocked: Cluster, address: str, parameters: dict[str, object], whole: int
) -> None:
    def found(limit: int) -> tuple[int, list[str]]:
        body = call_api(stocked, address, **parameters, limit=limit)
        data = body["data"]["result"] if "query" in address else body["data"]
        return len(data), body.get("warnings", [])

    assert found(0) == found(whole) == (whole, [])
    if whole > 1:
        assert found(1) == (1, ["results truncated due to limit"])


def test_series_are_counted_by_metric_label_and_value(stocked: Cluster) -> None:
    names = call_api(stocked, "cardinality/label_names", selector=SELECTOR, limit=2)
    assert names == {
        "label_values_count_total": 7,
        "label_names_count": 4,
        "cardinality": [
            {"label_name": "pod", "label_values_count": 3},
            {"label_name": "__name__", "label_values_count": 2},
        ],
    }
    values = call_api(
        stocked, "cardinality/label_values", **{"label_names[]": ["__name__"], "selector": SELECTOR, "limit": 1}
    )
    [by_metric] = values["labels"]
    assert (values["series_count_total"], by_metric["label_values_count"], by_metric["series_count"]) == (4, 2, 4)
    assert by_metric["cardinality"] == [{"label_value": "tool_calls_total", "series_count": 3}]
    assert len(call_api(stocked, "cardinality/active_series", selector=SELECTOR)["data"]) == 4
    response = call_api(stocked, "status/tsdb", limit=500)["data"]
    assert {"name": "tool_calls_total", "value": 3} in response["seriesCountByMetricName"]
    assert {"name": f"job={JOB}", "value": 4} in response["seriesCountByLabelValuePair"]


def test_an_expression_is_formatted_and_parsed(stocked: Cluster) -> None:
    query = "sum  by(job)( rate(tool_calls_total[5m]) )"
    assert call_api(stocked, "format_query", query=query)["data"] == "sum by (job) (rate(tool_calls_total[5m]))"
    assert call_api(stocked, "parse_query", query=query)["data"]["type"] == "aggregation"


def test_a_rate_of_a_gauge_returns_a_hint(stocked: Cluster) -> None:
    assert "might not be a counter" in call_api(stocked, "query", query="rate(tool_heat[5m])")["infos"][0]


def test_matchers_on_names_alone_read_no_profiles(stocked: Cluster) -> None:
    found = call_api(stocked, "query", query='count by (__name__) ({__name__=~"tool_.*_total|.*_total"})')["data"][
        "result"
    ]
    assert {"__name__": "tool_calls_total"} in [one["metric"] for one in found]


def test_large_responses_are_compressed(stocked: Cluster) -> None:
    path = f"/prometheus/api/v1/query_range?{urlencode({'query': 'time()', 'step': 1})}"
    status, body, headers = stocked.request("GET", path, None, {"Accept-Encoding": "gzip"})
    assert (status, headers["content-encoding"]) == (200, "gzip")
    assert len(json.loads(gzip.decompress(body))["data"]["result"][0]["values"]) == 3601


@pytest.mark.parametrize("path", ["/api/v2/none", "/prometheus/none", "/prometheus/api/v1/none"])
def test_an_unknown_endpoint_returns_a_json_error(stocked: Cluster, path: str) -> None:
    status, body, headers = stocked.request("GET", path)
    assert (status, headers["content-type"], json.loads(body)["code"]) == (404, "application/json", "not_found")


#: A Grafana variable expanded to all its values: more than 20 000 characters.
PODS = "(" + "|".join([*(f"checkout-7d9f8b6c5d-{number:05d}\\\\.shop" for number in range(630)), "p1"]) + ")"
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


def test_a_variable_with_hundreds_of_pods_works_by_get_and_post(stocked: Cluster) -> None:
    selector = f'tool_calls_total{{pod=~"{PODS}"}}'
    assert [one["pod"] for one in call_api(stocked, "series", **{"match[]": selector})["data"]] == ["p1"]
    assert call_api(stocked, "query", query=f"count({selector})")["data"]["result"][0]["value"][1] == "1"
    body = urlencode({"query": f"sum({' + '.join([selector] * 4)})"}).encode()
    status, content, _ = stocked.request("POST", "/prometheus/api/v1/query", body, FORM)
    assert (status, json.loads(content)["data"]["result"][0]["value"][1]) == (200, "4")


def test_a_variable_with_hundreds_of_pods_also_selects_profiles(stocked: Cluster) -> None:
    now = int(time.time())
    for pod in ("p1", "p2"):
        pushed = urlencode({"name": f"{JOB}.cpu{{pod={pod}}}", "from": now - 10, "until": now, "format": "folded"})
        assert stocked.request("POST", f"/ingest?{pushed}", f"main;in_{pod} 5\n".encode())[0] == 200
    selector, cpu = f'{{service_name="{JOB}",pod=~"{PODS}"}}', "process_cpu:cpu:nanoseconds:cpu:nanoseconds"
    call = {"profileTypeID": cpu, "labelSelector": selector, "start": (now - 60) * 1000, "end": (now + 60) * 1000}
    method = "/querier.v1.QuerierService/SelectMergeStacktraces"
    for status, body, _ in (
        stocked.request(
            "GET", f"/api/v1/flamegraph?{urlencode({'query': selector, 'profile_type': cpu, 'from': 'now-5m'})}"
        ),
        stocked.request("POST", method, json.dumps(call).encode(), {"Content-Type": "application/json"}),
    ):
        assert (status, b"in_p1" in body, b"in_p2" in body) == (200, True, False)


RULES = "/prometheus/config/v1/rules"
#: A mixin's rule group, as the YAML library of mimirtool and Alloy writes it.
GROUP = """name: tools/node.rules
interval: 30s
query_offset: 2m
rules:
    - record: tool:calls:sum
      expr: |
        sum(
          tool_calls_total
        )
    - alert: ToolIsHot
      expr: tool_heat > 100
      for: 5m
      labels:
        severity: warning
      annotations:
        summary: '{{ range query "tool_heat" }}{{ .Labels.job | reReplaceAll "-.*" "" }}{{ end }}'
"""


@pytest.mark.parametrize("namespace", ["tools", "alloy/default/tools/7f3a"])
def test_mimirtool_and_alloy_read_back_their_rules_unchanged_and_do_not_resend_them(
    stocked: Cluster, namespace: str
) -> None:
    path, sent = f"{RULES}/{quote(namespace, safe='')}", yaml.safe_load(GROUP)
    of_group = f"{path}/{quote(sent['name'], safe='')}"
    assert stocked.request("GET", of_group)[0] == 404
    assert stocked.request("POST", path, GROUP.encode())[0] == 202  # neither tool sends a content type
    assert yaml.safe_load(stocked.request("GET", of_group)[1]) == sent
    assert yaml.safe_load(stocked.request("GET", RULES)[1])[namespace] == [sent]
    assert yaml.safe_load(stocked.request("GET", f"{RULES}/{namespace}")[1]) == {namespace: [sent]}
    assert stocked.request("DELETE", of_group)[0] == 202
    assert stocked.request("DELETE", path)[0] == 404


def test_grafana_detects_the_ruler_api_and_edits_rules(stocked: Cluster) -> None:
    assert call_api(stocked, "query", query="1+1", time=4)["data"] == {"resultType": "scalar", "result": [4, "2"]}
    assert call_api(stocked, "status/buildinfo")["data"]["features"]["ruler_config_api"] == "true"
    status, body, _ = stocked.request("GET", f"{RULES}/test/test?subtype=mimir")
    assert (status, b"group does not exist" in body) == (404, True)  # Grafana recognizes a ruler by this message
    group = "name: g\nevaluation_delay: 2m\nsource_tenants: []\n"
    group += "rules:\n  - {record: r, expr: tool_heat, for: 0s, annotations: {}}"
    status, _, headers = stocked.request("POST", f"{RULES}/grafana?subtype=mimir", group.encode())
    assert (status, headers["content-type"]) == (202, "application/json")
    _, body, headers = stocked.request("GET", f"{RULES}/grafana/g?subtype=mimir")
    assert (headers["content-type"], yaml.safe_load(body)["query_offset"]) == ("application/yaml", "2m")
    listed = call_api(stocked, "rules", **{"file[]": "grafana", "group_limit": 40, "exclude_alerts": "true"})["data"]
    assert ([one["name"] for one in listed["groups"]], listed.get("groupNextToken")) == (["g"], None)
    assert stocked.request("DELETE", f"{RULES}/grafana?subtype=mimir")[0] == 202
