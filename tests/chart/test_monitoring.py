"""The PodMonitor, the alerts and the dashboard of a release agree on one `job` label."""

import json
import re

import pytest
from ruamel.yaml import YAML

from tests.chart.rendering import Release, run
from tests.chart.values_schema import CHART

JOB = "prod/shop-journal-bridge"


@pytest.fixture(scope="module")
def full():
    return Release("full")


def alerts(spec):
    return [rule for group in spec["groups"] for rule in group["rules"] if "alert" in rule]


def dashboard(release):
    (text,) = release.one("ConfigMap", "dashboard")["data"].values()
    return json.loads(text)


def selected_jobs(value):
    return set(re.findall(r'job=~?\\"([^\\]*)\\"', json.dumps(value)))


def test_the_monitor_selects_relays_and_projections(full):
    selector = full.one("PodMonitor")["spec"]["selector"]
    (expression,) = selector["matchExpressions"]
    scraped = [
        pod["spec"]["containers"][0]["args"][0]
        for pod in full.pods()
        if selector["matchLabels"].items() <= pod["metadata"]["labels"].items()
        and pod["metadata"]["labels"][expression["key"]] in expression["values"]
    ]
    assert sorted(scraped) == ["project", "relay", "relay"]


def test_all_select_the_job_that_the_monitor_sets(full):
    (endpoint,) = full.one("PodMonitor")["spec"]["podMetricsEndpoints"]
    assert endpoint["relabelings"][0] == {
        "action": "replace",
        "targetLabel": "job",
        "replacement": JOB,
    }
    assert selected_jobs(dashboard(full)) == {JOB}
    for alert in alerts(full.one("PrometheusRule")["spec"]):
        assert selected_jobs(alert) == {JOB}, alert["alert"]


def test_releases_do_not_share_a_job_or_a_dashboard(full):
    others = [Release("full", namespace="test"), Release("full", release="other")]
    dashboards = [dashboard(release) for release in (full, *others)]
    assert len({job for one in dashboards for job in selected_jobs(one)}) == 3
    assert len({one["uid"] for one in dashboards}) == len({one["title"] for one in dashboards}) == 3


def test_promtool_accepts_the_rendered_rules(tmp_path, full):
    path = tmp_path / "rules.yaml"
    path.write_text(json.dumps(full.one("PrometheusRule")["spec"]))
    assert "SUCCESS" in run("promtool", "check", "rules", path)


def test_alerts_keep_their_content_and_get_labels_and_a_runbook_url(full):
    shipped = alerts(YAML(typ="safe").load(CHART / "files" / "alerts.yaml"))
    for alert in shipped:
        alert["expr"] = alert["expr"].replace('job="journal-bridge"', f'job="{JOB}"')
        alert["labels"] |= {"team": "shop", "namespace": JOB.split("/", maxsplit=1)[0]}
        url = f"https://git.example.com/journal-bridge/blob/main/{alert['annotations']['runbook']}"
        alert["annotations"]["runbook_url"] = url
    assert alerts(full.one("PrometheusRule")["spec"]) == shipped


def test_an_alert_can_be_disabled(full):
    names = [alert["alert"] for alert in alerts(full.one("PrometheusRule")["spec"])]
    fewer = Release("full", {"prometheusRule": {"disabled": names[:1]}})
    left = [alert["alert"] for alert in alerts(fewer.one("PrometheusRule")["spec"])]
    assert left == [name for name in names if name != names[0]]
