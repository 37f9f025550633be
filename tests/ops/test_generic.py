"""Every command on a journal that is read by SQLAlchemy alone, here in PostgreSQL."""

import pytest
from sqlalchemy import create_engine
from sqlalchemy.pool import NullPool

from bridge.writer import Event, append
from tests.ops.shop import Shop


@pytest.mark.timeout(600)
def test_a_rollback_leaves_an_id_that_is_awaited_until_an_operator_forgets_it(
    bare_shop: Shop,
) -> None:
    through = bare_shop.url.replace("postgresql:", "postgresql+psycopg:")
    bare_shop.configure(journal={"url": f"generic+{through}"})
    assert "CREATE TABLE bridge_events" in bare_shop.bridge("init", "--dry-run").out
    assert bare_shop.bridge("init").code == 0
    engine = create_engine(through, poolclass=NullPool)
    event = Event(type="Placed", payload={}, tags=["red"])
    with engine.connect() as slow, engine.connect() as quick:
        append(slow, "slow", [event], expected_sequence_nr=0)
        append(quick, "gone", [event], expected_sequence_nr=0)
        quick.rollback()
        append(quick, "quick", [event], expected_sequence_nr=0)
        quick.commit()
        checked = bare_shop.bridge("check", "--connect")
        assert (checked.code, "cannot see open transactions" in checked.out) == (0, True)
        bare_shop.relay()
        assert bare_shop.status()["missing"]["ids"] == 2
        slow.commit()
    assert bare_shop.status()["lag"]["rows"] == 1
    refused = bare_shop.bridge("cursors", "forget-missing", "--yes")
    assert (refused.code, "unpublished rows" in refused.err) == (6, True)
    bare_shop.relay()
    found = bare_shop.status()
    assert (found["missing"]["ids"], found["lag"]["rows"], found["identity_ok"]) == (1, 0, True)
    assert "1 id is missing" in bare_shop.bridge("cursors", "forget-missing", "--yes").out
    assert bare_shop.status()["missing"]["ids"] == 0
    with engine.begin() as connection:
        append(connection, "quick", [event], expected_sequence_nr=1)
    bare_shop.relay()
    verified = bare_shop.bridge("verify", "--json").json
    assert (verified["missing"], verified["duplicated"], verified["records"]) == (0, 0, 3)
