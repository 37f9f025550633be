"""Write rows of a `PolledOutbox` that its database's log lacks."""


def prepare_bypass(outbox):
    """Call this before `bridge init`. On PostgreSQL, only a partition can be made unlogged."""
    if outbox.is_postgres:
        outbox.sql(
            "ALTER TABLE outbox RENAME TO part",
            "CREATE TABLE outbox (LIKE part INCLUDING ALL) PARTITION BY RANGE (id)",
            "ALTER TABLE outbox ATTACH PARTITION part DEFAULT",
        )


def bypass_the_log(outbox, key):
    insert = f"INSERT INTO {{}} (topic, message_key, body) VALUES ('{outbox.topic}', '{key}', '')"
    if outbox.is_postgres:
        outbox.sql("ALTER TABLE part SET UNLOGGED")
        outbox.sql(insert.format("part"))
        outbox.sql("ALTER TABLE part SET LOGGED")
    else:
        outbox.sql("SET sql_log_bin = 0", insert.format("outbox"))
