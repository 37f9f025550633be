"""With the trigger, a cleaned event leaves one row, which the manual's statements trim."""

from pathlib import Path

import pytest

from tests.docs.pages import code_blocks, sections
from tests.integration.cleaning import left_by_clean_up
from tests.integration.poller import DATABASES, PolledOutbox, url_of
from tests.integration.purging import purge_all

_PAGE = (Path(__file__).parents[2] / "docs/operations/poller.md").read_text()


@pytest.fixture(params=DATABASES)
def outbox(request, tmp_path, kafka, app):
    return PolledOutbox(tmp_path, url_of(request, request.param), kafka.bootstrap_servers, app)


def _rows_left(outbox):
    names = ["bridge_outbox", "bridge_purged", *["bridge_keys"] * (not outbox.is_postgres)]
    schema = "bridge_public_outbox." * outbox.is_postgres
    return sum(outbox.sql(f"SELECT count(*) FROM {schema}{name}")[0][0] for name in names)


def _trim(outbox, kept):
    postgres, mysql = code_blocks(sections(_PAGE, 3)["Trimming the trigger's keys"], "sql")
    script = f"SET search_path = bridge_public_outbox; {postgres}" if outbox.is_postgres else mysql
    outbox.sql(*filter(str.strip, script.replace("1000000", str(kept)).split(";")))


def _differences(outbox):
    """`compacted` only counts the records whose rows were deleted."""
    found = outbox.verified()
    return {kind: n for kind, n in found.items() if n and kind not in ("compared", "compacted")}


def test_the_rows_of_cleaned_events_are_trimmed_without_a_false_alarm(outbox):
    outbox.configure_for(log=False, delete_after_ms=0)
    outbox.bridge.call("init")
    for _ in range(3):
        outbox.add(*(f"k{n}" for n in range(10)))
    assert left_by_clean_up(outbox) == []
    purge_all(outbox.bridge.config)
    assert _rows_left(outbox) == 31  # with the row that has moved the cursor
    assert _differences(outbox) == {}

    _trim(outbox, 4)
    assert 1 <= _rows_left(outbox) <= 5
    assert _differences(outbox) == {}
    outbox.bridge.call("init")
    outbox.bridge.call("check", "--connect")
    outbox.add("k0", "new")
    assert left_by_clean_up(outbox) == []
    outbox.bridge.call("cursors", "reanchor", "--yes")
    [status] = outbox.bridge.end_of_call("status", "--json").json["journals"]
    assert not status["lost_events"]
    outbox.drain()
    assert (outbox.consumed(), _differences(outbox)) == (outbox.written, {})
