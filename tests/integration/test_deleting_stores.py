"""The commands on a non-SQL store that deletes after snapshots, or is dumped and loaded."""

import pytest
from ruamel.yaml import YAML

from tests.integration.store_stage import StoreStage
from tests.journals.dynamodb.subject import ActorTsSubject as DynamodbJournal
from tests.journals.dynamodb.subject import UninstalledSubject
from tests.journals.mongodb.subject import ActorTsSubject
from tests.services.mongodb import local_mongodb

pytestmark = pytest.mark.timeout(1_000)  # the server may have to be installed first


@pytest.fixture
def journal(mongodb, mongodb_url):
    subject = ActorTsSubject(mongodb, mongodb_url)
    yield subject
    subject.close()


def _dump_and_load(database, *left_out):
    for name in database.list_collection_names():
        documents = list(database[name].find())
        indexes = database[name].index_information()
        database[name].drop()
        if name not in left_out:
            database[name].insert_many(documents)
            for index, facts in indexes.items():
                database[name].create_index(facts["key"], name=index)


def test_only_what_is_deleted_unread_since_init_is_a_loss(journal, kafka, app, tmp_path):
    keys = {"ordering": "watermark", "accept_risks": ["deleted-events"]}
    shop = StoreStage(journal, kafka, app, tmp_path, **keys)
    shop.write("old", 1, 4)
    journal.compact("old", 3)
    shop.bridge.call("init")
    assert '"level": "error"' not in shop.drain()
    assert shop.bridge.verify()["coverage"]["complete"]

    shop.write("old", 5, 6)
    shop.write("new", 1, 3)
    journal.compact("old", 6)
    journal.compact("new", 2)
    unread = shop.bridge.end_of_call("verify")
    assert "4 deleted unpublished" in unread.out
    assert "agree" not in unread.out
    assert shop.drain().count('"event": "deleted_unpublished"') == 2
    assert shop.published() == [("new", 3), ("old", 4)]
    assert "deleted_unpublished" in shop.bridge.verify()["coverage"]["given_up"]
    assert shop.status()["discovery"]["deleted_unpublished"] == 4

    shop.bridge.call("acknowledge", "--journal", "orders", "deleted_unpublished")
    assert '"level": "error"' not in shop.drain()
    assert "given_up" not in shop.bridge.verify()["coverage"]


@pytest.mark.stores
def test_a_standalone_server_that_deletes_is_refused_unless_its_relay_runs(kafka, app, tmp_path):
    with local_mongodb(replicas=0) as server, server.scratch_url() as url:
        journal = ActorTsSubject(server, url)
        shop = StoreStage(journal, kafka, app, tmp_path)
        shop.write("p", 1, 2)
        shop.bridge.call("init")
        shop.drain()
        journal.compact("p", 1)
        shop.bridge.call("init")
        shop.drain()
        assert "replica set" in shop.bridge.call("check", "--connect")

        new = shop.bridge.but_for("app", f"{app}-2", "new")
        for command in (["init"], ["discover", url, "--bootstrap-servers", shop.servers]):
            refused = new.end_of_call(*command)
            assert (refused.code, "replica set (one member" in refused.err) == (3, True), refused
        journal.close()


def test_discover_reads_a_renamed_collection_and_its_deletions(journal, kafka, app, tmp_path):
    shop = StoreStage(journal, kafka, app, tmp_path)
    shop.write("p", 1, 3)
    journal.compact("p", 2)
    journal.database["events"].rename("journal")
    journal.database["events_meta"].rename("journal_meta")
    options = ("--bootstrap-servers", shop.servers, "--app", app, "--table", "journal")
    shop.bridge.config.write_text(shop.bridge.call("discover", journal.url, *options))
    shop.bridge.call("init")
    assert '"level": "error"' not in shop.drain()
    assert shop.published() == [("p", 3)]
    assert "warning" not in shop.bridge.call("check", "--connect").partition("journal outbox")[2]


def test_discover_proposes_a_frameworks_store_whose_stream_init_will_enable(
    dynamodb, kafka, app, tmp_path
):
    journal = UninstalledSubject(dynamodb, enables_stream=False)
    shop = StoreStage(journal, kafka, app, tmp_path)
    shop.write("p", 1, 2)
    journal.compact("p", 1)
    arguments = (journal.url, "--bootstrap-servers", shop.servers, "--app", app)
    found = shop.bridge.end_of_call("discover", *arguments)
    assert (found.code, found.err) == (0, "DynamoDB: layout actor-ts\n")
    assert YAML(typ="safe").load(found.out)["journals"]["outbox"]["layout"] == "actor-ts"
    shop.bridge.config.write_text(found.out)
    shop.bridge.call("init")
    assert "outruns" not in shop.bridge.end_of_call("check", "--connect").out


@pytest.mark.parametrize(("shards", "left_out"), [(1, ()), (2, ("bridge_state",))])
def test_a_store_that_was_dumped_and_loaded_goes_on(
    journal, kafka, app, tmp_path, shards, left_out
):
    shop = StoreStage(journal, kafka, app, tmp_path, shards)
    shop.bridge.call("init")
    for pid in "abc":
        shop.write(pid, 1, 2)
    shop.drain()
    journal.compact("a", 2)
    shop.write("b", 3, 3)
    _dump_and_load(journal.database, *left_out)
    shop.write("a", 3, 3)
    refused = shop.bridge.end_of_run("relay", "--until-caught-up")
    assert "run `bridge init`, then run `bridge cursors reanchor`" in refused.err
    shop.bridge.call("init")
    shop.bridge.call("cursors", "reanchor", "--yes", *["--same-history"][: shards - 1])
    assert '"level": "error"' not in shop.drain()
    expected = [
        (pid, nr) for pid, last in (("a", 3), ("b", 3), ("c", 2)) for nr in range(1, last + 1)
    ]
    assert shop.published() == expected


@pytest.mark.parametrize("fault", ["last event", "entity", "other event"])
def test_a_store_that_does_not_continue_its_topics_is_refused(journal, kafka, app, tmp_path, fault):
    shop = StoreStage(journal, kafka, app, tmp_path)
    shop.bridge.call("init")
    for pid in "ab":
        shop.write(pid, 1, 2)
    shop.drain()
    _dump_and_load(journal.database)
    first_lost = 1 if fault == "entity" else 2
    journal.database["events"].delete_many(
        {"persistenceId": "b", "sequenceNr": {"$gte": first_lost}}
    )
    if fault == "other event":
        journal.write(("b", 2, b'{"other": 1}', ("a",), 2_000))
    refused = shop.bridge.end_of_call("cursors", "reanchor", "--same-history", "--yes")
    assert "it is not the same history" in refused.err
    assert "'b'" in refused.err
    assert "delete the journal's topics" in refused.err
    assert shop.bridge.end_of_run("relay", "--until-caught-up").code == refused.code != 0


def test_an_erased_entity_is_accepted_once_it_is_recorded_as_deleted(journal, kafka, app, tmp_path):
    shop = StoreStage(journal, kafka, app, tmp_path)
    shop.bridge.call("init")
    shop.write("a", 1, 1)
    shop.write("p", 1, 12)
    shop.drain()
    journal.database["events"].delete_many({"persistenceId": "p"})
    _dump_and_load(journal.database)
    shop.bridge.call("init")
    assert "Erased entities" in shop.bridge.end_of_call("cursors", "reanchor", "--yes").err
    journal.database.events_meta.update_one({"_id": "p"}, {"$set": {"deletedTo": 12}}, upsert=True)
    shop.bridge.call("cursors", "reanchor", "--yes")
    assert '"level": "error"' not in shop.drain()


def test_a_restored_table_of_dynamodb_goes_on(dynamodb, kafka, app, tmp_path):
    journal = DynamodbJournal(dynamodb)
    shop = StoreStage(journal, kafka, app, tmp_path)
    shop.write("p", 1, 2)
    shop.drain()
    journal.save_copy()
    journal.restore_copy()
    shop.write("p", 3, 3)
    assert shop.bridge.end_of_run("relay", "--until-caught-up").code != 0
    shop.bridge.call("cursors", "reanchor", "--same-history", "--yes")
    shop.drain()
    assert shop.published() == [("p", 1), ("p", 2), ("p", 3)]
