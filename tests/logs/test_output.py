"""Log lines: form, levels, and nothing secret in them."""

import io
import itertools
import json
import logging
import re
import threading
from collections import Counter
from collections.abc import Iterator

import pytest
import structlog

from bridge.logs import bind_process, configure_logging, get_logger
from bridge.logs.messages import MESSAGES
from bridge.logs.rate_limit import ClientLogLimit


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


@pytest.fixture(autouse=True)
def _restored() -> Iterator[None]:
    yield
    structlog.reset_defaults()


@pytest.mark.parametrize("stream", [io.StringIO, Terminal])
@pytest.mark.parametrize("logger", [get_logger, structlog.stdlib.get_logger])
def test_no_secret_in_any_form_of_line(stream: type[io.StringIO], logger) -> None:
    out = stream()
    configure_logging("info", out)
    log = logger("bridge.test")
    try:
        raise RuntimeError("postgresql://u:s3cr3t@h/db")
    except RuntimeError as error:
        log.error("failed", exc_info=True, error=error, password="s3cr3t")
        log.warning("deep", settings={"a": [{"sasl.password": "s3cr3t"}, b"password=s3cr3t"]})
        logging.getLogger("bridge.kafka").warning("url %s", "kafka://u:s3cr3t@h")
    text = out.getvalue()
    assert "s3cr3t" not in text
    assert "kafka://u:***@h" in text
    assert "Traceback" in text


def test_a_line_is_the_same_as_through_structlog():
    out = io.StringIO()
    configure_logging("info", out)
    bind_process(app="shop")
    for logger in (get_logger, structlog.get_logger):
        log = logger("bridge.relay").bind(shard=1)
        log.warning("leads", name="50%", at=(1, b"x"), text='"pwd": "x", y', exc_info=False)
        log.error("fatal", exc_info=ValueError("no"))
    lines = [re.sub(r'"timestamp": "[^"]+"', "", line) for line in out.getvalue().splitlines()]
    assert len(lines) == 4
    assert lines[:2] == lines[2:]


def test_lines_of_libraries_are_json_too() -> None:
    out = io.StringIO()
    configure_logging("info", out)
    logging.getLogger("bridge.kafka").warning("broker %s down", 7)
    line = json.loads(out.getvalue())
    assert (line["event"], line["level"]) == ("broker 7 down", "warning")
    assert line["logger"] == "bridge.kafka"
    assert line["timestamp"].endswith("Z")


def test_debug_level_applies_only_to_bridge() -> None:
    out = io.StringIO()
    configure_logging("debug", out)
    get_logger("bridge.relay").debug("ours")
    logging.getLogger("sqlalchemy").debug("theirs")
    assert [json.loads(line)["event"] for line in out.getvalue().splitlines()] == ["ours"]


def test_the_fields_of_the_process_reach_other_threads_and_libraries():
    out = io.StringIO()
    configure_logging("info", out)
    bind_process(app="shop", journal="orders")
    thread = threading.Thread(target=lambda: get_logger("bridge.relay").info("leads"))
    thread.start()
    thread.join()
    logging.getLogger("aiokafka").warning("broker down")
    lines = [json.loads(line) for line in out.getvalue().splitlines()]
    assert [(line["app"], line["journal"], line["message"]) for line in lines] == [
        ("shop", "orders", MESSAGES["leads"]),
        ("shop", "orders", "broker down"),
    ]


def test_only_the_warnings_of_clients_are_rate_limited():
    out, clock = io.StringIO(), [0.0]
    configure_logging("info", out)
    logging.getLogger().handlers[0].filters[0]._clock_s = lambda: clock[0]

    def repeat():
        out.seek(0)
        out.truncate()
        for number in range(50):
            logging.getLogger("aiokafka.conn").error("Unable to connect to node %s", number)
            logging.getLogger("shop.handler").warning("mine")
            get_logger("bridge.kafka").warning("throttled")
        return [json.loads(line) for line in out.getvalue().splitlines()]

    assert Counter(line["logger"] for line in repeat()) == {
        "aiokafka.conn": 1,
        "shop.handler": 50,
        "bridge.kafka": 50,
    }
    clock[0] += 31
    assert repeat()[0]["suppressed"] == 49


def test_ever_new_client_warnings_are_limited_too():
    limit = ClientLogLimit(lambda: 0.0)
    records = [
        logging.LogRecord("aiokafka", logging.ERROR, "", 0, "".join(letters), (), None)
        for letters in itertools.product("abcdefghij", repeat=3)
    ]
    assert sum(map(limit.filter, records)) == 101
