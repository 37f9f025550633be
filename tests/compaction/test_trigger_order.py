"""Compacted topics are refused where the trigger orders a key's events by their inserts."""

from tests.integration.poller import PolledOutbox, url_of

_COMPACTED = {"topics": {"compacted": ["orders-*"]}}


def test_a_new_journal_on_mariadb_is_refused_and_the_hints_work(request, tmp_path, kafka, app):
    outbox = PolledOutbox(tmp_path, url_of(request, "mariadb"), kafka.bootstrap_servers, app)

    def assert_refused(*command):
        outbox.configure_for(log=False, more=_COMPACTED, accept_risks=[])
        refused = outbox.bridge.end_of_run(*command)
        assert refused.code == 3
        assert "a compacted topic can end on an older state" in refused.err
        assert "`accept_risks: [insert-order]`" in refused.err

    assert_refused("init")
    assert outbox.sql("SHOW TRIGGERS") == []
    outbox.configure_for(log=False, accept_risks=[])
    outbox.bridge.call("init")
    assert_refused("relay", "--until-caught-up")

    outbox.configure_for(log=False, more=_COMPACTED, accept_risks=["insert-order"])
    outbox.add("tea")
    outbox.drain()
    outbox.configure_for(log=False, more=_COMPACTED, accept_risks=[])
    outbox.bridge.call("init")  # a journal in use goes on
    outbox.add("tea")
    outbox.drain()
    assert outbox.consumed() == {"tea": [0, 1]}
