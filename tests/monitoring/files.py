"""The chart's alert rules and dashboard."""

import json
from pathlib import Path

from ruamel.yaml import YAML

ROOT = Path(__file__).parents[2]
ALERTS = ROOT / "helm/journal-bridge/files/alerts.yaml"
DASHBOARD = ROOT / "helm/journal-bridge/files/dashboard.json"


def alert_rules():
    return [rule for group in YAML(typ="safe").load(ALERTS)["groups"] for rule in group["rules"]]


def dashboard_queries():
    """Return every query, with Grafana's variables filled in."""
    panels = json.loads(DASHBOARD.read_text())["panels"]
    return [
        target["expr"].replace("$journal", ".*").replace("$__rate_interval", "5m")
        for panel in panels
        for target in panel["targets"]
    ]
