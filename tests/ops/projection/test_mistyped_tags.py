"""`bridge project --until-caught-up` does not report success for a mistyped tag."""

import pytest

from bridge.config import load_config
from bridge.errors import ConfigError
from bridge.ops.projection.mistyped_tags import require_plausible_tags
from bridge.projections import MemoryStore, Projection
from tests.integration.outbox_stage import OutboxStage
from tests.projections.test_command import project

_MODULE = """
from bridge.projections import MemoryStore, Projection
typo = Projection("typo", ["odrer"], lambda *_: None, MemoryStore())
"""


def test_a_tag_is_refused_if_the_events_are_elsewhere(tmp_path, database_url, kafka, app):
    stage = OutboxStage(tmp_path, database_url, kafka.bootstrap_servers, app)
    stage.create_outbox()
    stage.configure()

    def check(*tags):
        projection = Projection("p", tags, lambda *_: None, MemoryStore())
        require_plausible_tags(projection, load_config(stage.bridge.config, {}))

    check("anything")  # nothing is published yet
    stage.bridge.call("init")
    for tag in ("order", "region-1"):
        insert = "INSERT INTO outbox VALUES (:id, :tag, 'k', 'T', '{}')"
        stage.sql(insert, id=stage.new_id(), tag=tag)
    stage.bridge.call("relay", "--until-caught-up")
    check("order", "refund", "region-2")
    for tags in (["refund"], ["region-1", "orders"], ["region-1", "Order"]):
        with pytest.raises(ConfigError, match=rf"tag '{tags[-1]}'.* {app}\.order"):
            check(*tags)

    (tmp_path / "typo.py").write_text(_MODULE)
    with project(tmp_path, "typo:typo", "--until-caught-up") as process:
        _, said = process.communicate(timeout=60)
    assert process.returncode == 2, said
    assert "no event has had the tag 'odrer'" in said
