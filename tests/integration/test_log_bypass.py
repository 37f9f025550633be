"""`bridge verify` finds a row that never reached the log, and its hint publishes the row."""

import pytest

from tests.integration.log_bypass import bypass_the_log, prepare_bypass
from tests.integration.poller import DATABASES, PolledOutbox, url_of


@pytest.mark.parametrize("database", DATABASES)
@pytest.mark.slow_cases("mariadb")
def test_the_hint_of_verify_publishes_the_row_once(request, tmp_path, kafka, app, database):
    outbox = PolledOutbox(tmp_path, url_of(request, database), kafka.bootstrap_servers, app)
    prepare_bypass(outbox)
    outbox.configure_for(log=True)
    outbox.bridge.call("init")
    bypass_the_log(outbox, "bypassed")
    outbox.add("logged")
    outbox.drain()
    found = outbox.bridge.end_of_call("verify")
    assert (found.code, "run `bridge uninstall` and `bridge init`" in found.out) == (1, True)
    outbox.bridge.call("uninstall")
    outbox.bridge.call("init")
    outbox.bridge.call("cursors", "reanchor", "--drop-events", "--yes")
    outbox.drain()
    assert outbox.verified() == {"compared": 2}
