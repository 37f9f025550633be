"""Each example computes the right totals from a topic that holds aborted transactions."""

import os
import re
import signal
import subprocess
import sys
from collections import defaultdict
from contextlib import closing
from decimal import Decimal
from pathlib import Path
from zlib import crc32

import pytest
from confluent_kafka import Producer

from tests.integration.formats import adapted
from tests.services.downloads import cache_folder
from tests.services.maven import ServerJars
from tests.services.processes import ProcessRunner, scratch_folder
from tests.waiting import wait_until

pytestmark = pytest.mark.timeout(900)

_EXAMPLES = Path(__file__).parents[2] / "examples" / "consumers"
_TYPED = {"format": "avro", "schemas": str(_EXAMPLES / "schemas")}
_ORDERS = [("ada", "12.50"), ("bob", "0.10"), ("ada", "0.20"), ("bob", "99.99"), ("ada", "7.01")]
_LAST = ("zoe", "1.00")
_TOTAL = re.compile(r"^(?:\+[IU]\[)?(ada|bob|zoe), ([0-9.]+)\]?$", re.MULTILINE)


def _python(file):
    """Return the command that runs a file in an environment of the examples' requirements."""
    requirements = _EXAMPLES / "requirements.txt"
    folder = cache_folder() / "consumers" / f"{crc32(requirements.read_bytes()):08x}"
    python = str(folder / "bin" / "python")
    if not (folder / "done").exists():
        subprocess.run([sys.executable, "-m", "venv", "--clear", folder], check=True)
        subprocess.run([python, "-m", "pip", "install", "-q", "-r", requirements], check=True)
        (folder / "done").touch()
    return [python, file]


def _java(jars, *arguments):
    return ["java", "-Djava.io.tmpdir=.", "-cp", f"{ServerJars(jars).folder()}/*", *arguments]


_PROGRAMS = {
    "totals.sql": (
        _TYPED,
        lambda f: _java("flink", str(Path(__file__).with_name("RunSql.java")), f),
    ),
    "Totals.java": ({"format": "json"}, lambda file: _java("streams", file)),
    "quix_totals.py": (_TYPED, _python),
    "faststream_totals.py": ({}, _python),
}


def _publish(stage):
    """Relay the orders one by one, and abort a copy of each, as a killed relay would."""
    producer = Producer({"bootstrap.servers": stage.servers, "transactional.id": stage.app})
    producer.init_transactions()
    for number, (customer, amount) in enumerate([*_ORDERS, _LAST]):
        payload = adapted("OrderPlaced", {"customer": customer, "amount": "?"})
        stage.add(f"order-{number}", 1, payload=payload.replace('"?"', amount), tags="orders")
        assert stage.drain().code == 0
        if number < len(_ORDERS):
            copy = stage.records()[-1]
            # With the id of a committed transaction, the relay would take the copy for lost.
            headers = [header for header in copy.headers if header[0] != "bridge_transaction"]
            producer.begin_transaction()
            producer.produce(copy.topic, copy.value, copy.key, headers=headers)
            producer.flush()
            producer.abort_transaction()
    assert len(stage.records()) == len(_ORDERS) + 1


def _run(stage, registry, name, *changes):
    """Return the totals that an example prints until the last order, with addresses replaced."""
    records, command = _PROGRAMS[name]
    stage.configure(records=records | {"unwrap": True}, schema_registry={"url": registry.url})
    _publish(stage)
    text = (_EXAMPLES / name).read_text()
    addresses = [("localhost:9092", stage.servers), ("http://localhost:8081", registry.url)]
    own_names = [("shop.orders", f"{stage.app}.orders"), ("shop.totals", f"totals-{stage.app}")]
    for old, new in (*addresses, *own_names, *changes):
        text = text.replace(old, new)
    folder = scratch_folder("consumer")
    (folder / name).write_text(text)
    environ = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    with closing(ProcessRunner(command(name), folder, signal.SIGTERM, env=environ)) as program:
        program.start()

        def totals():
            assert program.running, program.log_tail()
            found = _TOTAL.findall((folder / "server.log").read_text())
            return found if _LAST in found else None

        try:
            return wait_until(totals, 300, "the last order's total")
        except AssertionError as error:
            error.add_note(program.log_tail())
            raise


def _running_totals(orders):
    totals = defaultdict(Decimal)
    for customer, amount in [*orders, _LAST]:
        totals[customer] += Decimal(amount)
        yield customer, str(totals[customer])


@pytest.mark.parametrize("name", _PROGRAMS)
def test_the_totals_count_each_order_once(sqlite_stage, apicurio, name):
    assert _run(sqlite_stage, apicurio, name) == list(_running_totals(_ORDERS))


@pytest.mark.parametrize(
    ("name", "setting"),
    [
        ("totals.sql", "'properties.isolation.level' = 'read_committed',"),
        ("Totals.java", "settings.put(StreamsConfig.PROCESSING_GUARANTEE_CONFIG"),
        ("faststream_totals.py", 'isolation_level="read_committed",'),
    ],
    ids=["flink", "kafka-streams", "faststream"],
)
def test_without_its_setting_a_consumer_counts_aborted_orders(
    sqlite_stage, apicurio, name, setting
):
    comment = {".sql": "--", ".java": "//", ".py": "#"}[Path(name).suffix]
    twice = [order for order in _ORDERS for _ in range(2)]
    assert _run(sqlite_stage, apicurio, name, (setting, comment + setting)) == list(
        _running_totals(twice)
    )
