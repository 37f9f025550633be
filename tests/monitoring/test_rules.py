"""The alert rules, by promtool and against the documentation."""

import json
import re
import subprocess
from pathlib import Path

import pytest

from bridge.core.model.losses import LossCause
from tests.docs.pages import headings
from tests.monitoring.files import ALERTS, ROOT, alert_rules, dashboard_queries

_UNIT_TESTS = Path(__file__).with_name("alerts-test.yaml")


@pytest.mark.parametrize("arguments", [("check", "rules", ALERTS), ("test", "rules", _UNIT_TESTS)])
def test_promtool_accepts_the_rules(arguments):
    done = subprocess.run(["promtool", *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("rule", alert_rules(), ids=lambda rule: rule["alert"])
def test_each_alert_has_a_runbook_entry_and_a_unit_test(rule):
    page, _, anchor = rule["annotations"]["runbook"].partition("#")
    assert anchor == rule["alert"].lower()
    assert anchor in headings((ROOT / page).read_text())
    assert f'"{rule["alert"]}"' in _UNIT_TESTS.read_text()


def test_every_selector_is_limited_to_the_release():
    queries = "\n".join([*dashboard_queries(), *(rule["expr"] for rule in alert_rules())])
    assert re.findall(r'\b(?:bridge|process)_\w+\b(?!\{job="journal-bridge")', queries) == []


@pytest.mark.parametrize("cause", [*(one.key for one in LossCause), "bypassed_rows"])
def test_each_cause_of_a_loss_fires_the_alert_and_has_its_steps(cause, tmp_path):
    series = f'bridge_loss_reported{{job="journal-bridge", journal="orders", cause="{cause}"}}'
    firing = 'count by (cause) (ALERTS{alertstate="firing", alertname="BridgeLossReported"})'
    samples = {"0m": [], "1m": [{"labels": f'{{cause="{cause}"}}', "value": 1}], "2m": []}
    test = {
        "interval": "1m",
        "input_series": [{"series": series, "values": "0 1 0"}],
        "promql_expr_test": [
            {"expr": firing, "eval_time": at, "exp_samples": found} for at, found in samples.items()
        ],
    }
    path = tmp_path / "test.yaml"
    path.write_text(json.dumps({"rule_files": [str(ALERTS)], "tests": [test]}))
    test_promtool_accepts_the_rules(("test", "rules", path))
    assert f"`{cause}`" in (ROOT / "docs/operations/runbooks.md").read_text()
