"""The guide to replacing a poller runs as printed, and the way to production stays short."""

import re
from pathlib import Path

from tests.docs.hand_over import (
    Guide,
    Shell,
    either_way,
    follow,
    polled_on_mysql,
    polled_on_postgresql,
)
from tests.docs.pages import code_blocks, sections
from tests.waiting import wait_until

_ROOT = Path(__file__).parents[2]


def _read(name):
    return (_ROOT / name).read_text(encoding="utf-8")


_PAGE = _read("docs/how-to/replace-poller.md")
_GOING_BACK = re.sub(
    r"(?m)^   ", "", sections(_read("docs/operations/poller.md"), 3)["Without `mark_sent`"]
)
_TABLE = (
    "CREATE TABLE outbox (id {serial} PRIMARY KEY, topic varchar(200) NOT NULL, "
    "message_key varchar(100) NOT NULL, body {text} NOT NULL, "
    "created_at {time} NOT NULL DEFAULT CURRENT_TIMESTAMP(3), sent_at {time})"
)


def _step(number):
    (step,) = (text for title, text in sections(_PAGE, 2).items() if title.startswith(f"{number}."))
    return step


def _guide(database, table, configuration):
    server = sections(_step(1), 3)[database]
    (variables,) = code_blocks(server, "sh")
    init, first_start = code_blocks(_step(4), "sh")
    list_parked, publish_the_rest, uninstall = code_blocks(_GOING_BACK, "sh")
    mark_all, delete_all = code_blocks(_GOING_BACK, "sql")
    clean_up = re.search(r"`(delete_after_ms: \d+)`", _step(2))[1]
    return Guide(
        table=table,
        settings=code_blocks(server, "ini")[0],
        roles=code_blocks(server, "sql")[0],
        discover=variables + code_blocks(_step(2), "sh")[0],
        proof=code_blocks(_step(2), "text")[0],
        configuration=f"{configuration}    {clean_up}\n",
        shadow=code_blocks(_step(3), "sh")[0],
        init=init,
        first_start=first_start,
        relay=code_blocks(_step(5), "sh")[0],
        check=code_blocks(_step(6), "sh")[0],
        list_parked=list_parked,
        acknowledge=re.search(r"`(bridge acknowledge .*?)`", _GOING_BACK)[1],
        publish_the_rest=f'export DATABASE_URL="$RELAY_URL"\n{publish_the_rest}',
        mark_all=mark_all,
        delete_all=delete_all,
        uninstall=variables + uninstall,
    )


def _for_postgresql():
    table = _TABLE.format(serial="bigserial", text="text", time="timestamptz")
    return _guide("PostgreSQL", table, code_blocks(_PAGE, "yaml")[0])


def _for_mysql():
    table = _TABLE.format(serial="bigint AUTO_INCREMENT", text="longtext", time="datetime(3)")
    configuration = re.sub(r".*# PostgreSQL only\n", "", code_blocks(_PAGE, "yaml")[0])
    return _guide("MySQL and MariaDB", table, configuration.replace(": wal", ": binlog"))


def test_no_block_escapes_these_tests():
    """tests/chart and tests/cluster run the second block of step 5."""
    languages = [re.findall(r"(?m)^ *```(\w+)", _step(number)) for number in range(1, 8)]
    assert languages == [
        ["ini", "sql", "sh"] * 2,
        ["sh", "text", "yaml"],
        ["sh"],
        ["sh", "sh"],
        ["sh", "sh"],
        ["sh"],
        ["sql", "python", "sh"],
    ]


def test_the_way_to_production_takes_five_pages_and_5000_words():
    pages = (
        "README.md",
        "docs/how-to/replace-poller.md",
        "docs/operations/secure.md",
        "docs/production-checklist.md",
        "docs/guarantees-in-brief.md",
    )
    assert sum(len(_read(page).split()) for page in pages) <= 5_000


@either_way
def test_on_postgresql(private_postgres, kafka, app, tmp_path, log, deletes):
    way = {"log": log, "deletes": deletes}
    guide = _for_postgresql()
    guide, outbox = polled_on_postgresql(guide, private_postgres, kafka, app, tmp_path, **way)
    follow(guide, outbox, tmp_path, **way)


@either_way
def test_on_mysql(private_mysql, kafka, app, tmp_path, log, deletes):
    way = {"log": log, "deletes": deletes}
    guide, outbox = polled_on_mysql(_for_mysql(), private_mysql, kafka, app, tmp_path, **way)
    follow(guide, outbox, tmp_path, **way)


def test_the_read_model_counts_the_pollers_rows_too(private_postgres, kafka, app, tmp_path):
    guide, outbox = polled_on_postgresql(
        _for_postgresql(), private_postgres, kafka, app, tmp_path, log=True, deletes=False
    )
    keys = [f"k{number}" for number in range(8)]
    for _ in range(5):
        outbox.add(*keys)
    outbox.poll(outbox.producer())
    outbox.add("k0", "waiting")
    shell = Shell(tmp_path)
    for block in (guide.discover, guide.init, guide.first_start):
        shell.run(block)

    outbox.sql(code_blocks(_step(7), "sql")[0])
    (module,) = code_blocks(_step(7), "python")
    (tmp_path / "counts.py").write_text(module.replace('"orders"', f'"{outbox.topic}"'))
    shell.run(f"export READ_MODEL_URL='{outbox.url}'\n")
    rebuild, project = code_blocks(_step(7), "sh")[0].splitlines()
    shell.run(rebuild)
    outbox.add("k0", "later")

    def has_counted_all():
        counted = dict(outbox.sql("SELECT message_key, events FROM event_counts"))
        return counted == {key: len(values) for key, values in outbox.written.items()}

    with shell.running(guide.relay), shell.running(project):
        wait_until(has_counted_all, 60, "each event is counted once")
